package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/resolver"
)

// scheme is the scheme of the names that a directory resolves.
const scheme = "etcd"

// directory has the endpoints of one gRPC connection. It implements both resolver.Builder and
// resolver.Resolver, and resolves every name to all endpoints.
type directory struct {
	mu     sync.Mutex
	all    []endpoint
	health map[endpoint]*health
	conn   resolver.ClientConn // nil while the connection is idle
}

// Scheme implements resolver.Builder.
func (*directory) Scheme() string { return scheme }

// Build implements resolver.Builder.
func (d *directory) Build(_ resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conn = conn
	return d, d.reportLocked()
}

func (d *directory) reportLocked() error {
	var s resolver.State
	was := d.health
	d.health = map[endpoint]*health{}
	for _, e := range d.all {
		h := was[e]
		if h == nil {
			h = &health{endpoint: e}
		}
		d.health[e] = h
		a := withHealth(resolver.Address{Addr: e.address, ServerName: e.authority}, h)
		if e.network == "unix" {
			a.Addr = "unix:" + e.address
		}
		s.Endpoints = append(s.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{a}})
		s.Addresses = append(s.Addresses, a)
	}
	return d.conn.UpdateState(s)
}

// ResolveNow implements resolver.Resolver.
func (*directory) ResolveNow(resolver.ResolveNowOptions) {}

// Close implements resolver.Resolver.
func (d *directory) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conn = nil
}

func (d *directory) secure() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.all[0].secure
}

func (d *directory) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.all)
}

// has reports whether an endpoint is still in use.
func (d *directory) has(h *health) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, one := range d.health {
		if one == h {
			return true
		}
	}
	return false
}

// anyWell reports whether at least one endpoint is not marked doubtful.
func (d *directory) anyWell() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, one := range d.health {
		if !one.doubtful.Load() {
			return true
		}
	}
	return false
}

// allSilent reports whether all endpoints are doubtful because they do not answer their checks.
func (d *directory) allSilent() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, one := range d.health {
		if !one.doubtful.Load() || one.leaderless.Load() {
			return false
		}
	}
	return true
}

func (d *directory) texts() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := make([]string, len(d.all))
	for i, e := range d.all {
		all[i] = e.text
	}
	return all
}

// replace sets the endpoints. Connections to endpoints that stay are kept.
func (d *directory) replace(all []endpoint) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if all[0].secure != d.all[0].secure {
		return fmt.Errorf("client: endpoints %q and %q: one uses TLS, the other does not", d.all[0].text, all[0].text)
	}
	if slices.Equal(all, d.all) {
		return nil
	}
	d.all = all
	if d.conn == nil {
		return nil // Build reports them
	}
	return d.reportLocked()
}

// Endpoints returns the current endpoints: those of the Config, unless SetEndpoints or Sync has replaced them.
func (c *Client) Endpoints() []string { return c.members.texts() }

// SetEndpoints replaces the endpoints. They must use TLS if and only if those of the Config do. Calls in
// flight on removed endpoints run to completion.
func (c *Client) SetEndpoints(endpoints ...string) error {
	if len(endpoints) == 0 {
		return errors.New("client: SetEndpoints without an endpoint")
	}
	all, err := parseEndpoints(endpoints, c.config.tls())
	if err != nil {
		return err
	}
	return c.members.replace(all)
}

// Sync replaces the endpoints with the client URLs that the voting members of the cluster publish
// (--advertise-client-urls). This client must be able to reach those URLs. Members that have not
// started yet are left out. Concurrent calls take turns, so an older list never replaces a newer one.
func (c *Client) Sync(ctx context.Context) error {
	select {
	case c.syncing <- struct{}{}:
		defer func() { <-c.syncing }()
	case <-ctx.Done():
		return &ended{ctx.Err(), "another Sync is in progress"}
	}
	list, err := c.MemberList(ctx)
	if err != nil {
		return err
	}
	var all []string
	for _, m := range list.Members {
		if !m.IsLearner {
			all = append(all, m.ClientURLs...)
		}
	}
	if len(all) == 0 {
		return errors.New("client: no member publishes a client URL")
	}
	slices.Sort(all)
	return c.SetEndpoints(slices.Compact(all)...)
}

// syncTimeout bounds a Sync that AutoSyncInterval starts.
const syncTimeout = 5 * time.Second

func (c *Client) routineSync() {
	tick := time.NewTicker(c.config.AutoSyncInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-c.closed:
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
		err := c.Sync(ctx)
		cancel()
		if err != nil && !errors.Is(err, ErrClosed) {
			c.logger.Warn("failed to update the endpoints", zap.Error(err))
		}
	}
}
