// Package resolver lets grpc-go find the addresses of a service in etcd.
//
//	builder, err := resolver.NewBuilder(c)
//	conn, err := grpc.NewClient("etcd:///shop/cart",
//		grpc.WithResolvers(builder),
//		grpc.WithIdleTimeout(0),
//		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`),
//		grpc.WithTransportCredentials(credentials))
//
// The connection follows the endpoints that package endpoints has registered for the target
// "shop/cart". Without the service config, grpc-go uses one of the addresses until it fails.
//
// If etcd cannot be reached, the connection keeps the addresses that it has. Without the idle timeout of 0, grpc-go drops
// them after 30 minutes without a call, and the next call waits for etcd.
//
// The builder does not own the client: close the connections first, and then the client.
package resolver

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"etcd.alt/client"
	"etcd.alt/client/naming/endpoints"
)

// NewBuilder returns a builder for targets with the scheme "etcd".
func NewBuilder(c *client.Client) (resolver.Builder, error) {
	if c == nil {
		return nil, errors.New("resolver: the client is nil")
	}
	return builder{c}, nil
}

type builder struct{ client *client.Client }

// Scheme implements resolver.Builder.
func (builder) Scheme() string { return "etcd" }

// Build implements resolver.Builder.
func (b builder) Build(target resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	m, err := endpoints.NewManager(b.client, target.Endpoint())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &follower{manager: m, conn: conn, cancel: cancel}
	r.running.Go(func() { r.routineFollow(ctx) })
	return r, nil
}

// follower reports the endpoints of a target to a connection.
type follower struct {
	manager endpoints.Manager
	conn    resolver.ClientConn
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// retryPause is the time before a failed watch is restarted.
const retryPause = time.Second

func (r *follower) routineFollow(ctx context.Context) {
	for {
		updates, err := r.manager.NewWatchChannel(ctx)
		if err == nil {
			r.report(updates)
			err = errors.New("resolver: the watch of the endpoints has ended")
		}
		if ctx.Err() != nil {
			return
		}
		r.conn.ReportError(err)
		if errors.Is(err, client.ErrClosed) {
			return
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return
		}
	}
}

// report gives the connection all addresses after each change of an address, until the channel is closed.
func (r *follower) report(updates endpoints.WatchChannel) {
	all := map[string]string{}
	reported := false
	for changes := range updates {
		if !apply(all, changes) && reported {
			continue
		}
		reported = true
		var s resolver.State
		for _, address := range slices.Compact(slices.Sorted(maps.Values(all))) {
			a := resolver.Address{Addr: address}
			s.Addresses = append(s.Addresses, a)
			s.Endpoints = append(s.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{a}})
		}
		_ = r.conn.UpdateState(s) // calls on the connection get the error
	}
}

// apply updates the addresses by key, and reports whether that has changed any.
func apply(all map[string]string, changes []*endpoints.Update) (changed bool) {
	for _, u := range changes {
		old, known := all[u.Key]
		if u.Op == endpoints.Add {
			all[u.Key] = u.Endpoint.Addr
			changed = changed || !known || old != u.Endpoint.Addr
		} else {
			delete(all, u.Key)
			changed = changed || known
		}
	}
	return changed
}

// ResolveNow implements resolver.Resolver. The watch delivers all changes by itself.
func (r *follower) ResolveNow(resolver.ResolveNowOptions) {}

// Close implements resolver.Resolver.
func (r *follower) Close() {
	r.cancel()
	r.running.Wait()
}
