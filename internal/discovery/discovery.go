// Package discovery finds the first members of a new cluster through a discovery service. Any
// etcd cluster with the API v3 can be that service.
//
// The members of the new cluster share a token, under which the service has these keys:
//
//	/_etcd/registry/TOKEN/_config/size   number of members, written by the operator beforehand
//	/_etcd/registry/TOKEN/members/ID     name=url,... of a member that has registered
//
// Keys and values are those of upstream's etcd 3.6 and later, so its members can register under
// the same token.
package discovery

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/client"
)

// Options describe the discovery service and the token.
type Options struct {
	Token string
	// Client has the endpoints of the service.
	Client client.Config
	// RequestTimeout bounds each request to the service.
	RequestTimeout time.Duration
	Logger         *zap.Logger
}

// Member is a member that registers.
type Member struct {
	ID       uint64
	Name     string
	PeerURLs []string
}

// contents returns the member in the form of --initial-cluster.
func (m *Member) contents() string {
	parts := make([]string, len(m.PeerURLs))
	for i, u := range m.PeerURLs {
		parts[i] = m.Name + "=" + u
	}
	return strings.Join(parts, ",")
}

// The pause between two attempts to reach the service doubles from firstPause up to lastPause.
const (
	firstPause = 500 * time.Millisecond
	lastPause  = 15 * time.Second
)

// Join registers a member and blocks until the cluster is complete. It returns the members in the
// form of --initial-cluster. While the service is unavailable or busy, Join retries until ctx ends. A
// member that joins again, for example after a restart, keeps its first registration.
func Join(ctx context.Context, o Options, self Member) (initialCluster string, err error) {
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		initialCluster, err = join(ctx, &o, &self)
		if err == nil || ctx.Err() != nil || !isTransient(err) {
			return initialCluster, err
		}
		o.Logger.Warn("discovery service is unavailable, retrying", zap.Strings("discovery-endpoints", o.Client.Endpoints), zap.Duration("pause", pause), zap.Error(err))
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

func isTransient(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errs.TooManyRequests) || status.Code(err) == codes.Unavailable
}

// join is one attempt of Join, over a client of its own.
func join(ctx context.Context, o *Options, self *Member) (string, error) {
	c, err := client.New(ctx, o.Client)
	if err != nil {
		return "", fmt.Errorf("connect to --discovery-endpoints: %w", err)
	}
	defer c.Close()
	r := &registry{Options: o, client: c, prefix: "/_etcd/registry/" + o.Token + "/"}
	now, err := r.read(ctx)
	if err != nil {
		return "", err
	}
	key := r.memberKey(self.ID)
	if now.complete() && !now.has(key) {
		return "", r.full(now)
	}
	if err := r.register(ctx, key, self); err != nil {
		return "", err
	}
	return r.wait(ctx, key)
}

// registry is the part of the service's keys that belongs to the token.
type registry struct {
	*Options
	client *client.Client
	prefix string
}

func (r *registry) memberKey(id uint64) string {
	return r.prefix + "members/" + strconv.FormatUint(id, 16)
}

// registered is the state of a registry at a revision. members is in the order of registration,
// truncated to size.
type registered struct {
	revision int64
	size     int
	members  []*client.KeyValue
}

func (s *registered) complete() bool { return len(s.members) == s.size }

func (s *registered) has(key string) bool {
	for _, one := range s.members {
		if string(one.Key) == key {
			return true
		}
	}
	return false
}

// read returns the size and the members at one revision.
func (r *registry) read(ctx context.Context) (*registered, error) {
	ctx, cancel := context.WithTimeout(ctx, r.RequestTimeout)
	defer cancel()
	sizeKey := r.prefix + "_config/size"
	res, err := r.client.Txn().Then(
		client.OpGet(sizeKey),
		client.OpGet(r.prefix+"members/", client.WithPrefix(), client.WithSort(client.SortByCreateRevision, client.SortAscend)),
	).Commit(ctx)
	if err != nil {
		return nil, fmt.Errorf("read --discovery-token %s: %w", r.Token, err)
	}
	sizes, members := res.Responses[0].GetResponseRange().GetKvs(), res.Responses[1].GetResponseRange().GetKvs()
	if len(sizes) == 0 {
		return nil, fmt.Errorf("--discovery-token %s has no size: set it at the discovery service with `etcdctl put %s SIZE`", r.Token, sizeKey)
	}
	size, err := strconv.Atoi(strings.TrimSpace(string(sizes[0].Value)))
	if err != nil || size < 1 {
		return nil, fmt.Errorf("--discovery-token %s: %s has the value %q, and must have the number of members", r.Token, sizeKey, sizes[0].Value)
	}
	return &registered{revision: res.Header.Revision, size: size, members: members[:min(size, len(members))]}, nil
}

func (r *registry) full(s *registered) error {
	var names []string
	for _, one := range s.members {
		names = append(names, string(one.Value))
	}
	return fmt.Errorf("the cluster of --discovery-token %s is full: it has %d members, %s. A new cluster needs a new token; to join this one, use `etcdctl member add` and --initial-cluster-state=existing",
		r.Token, s.size, strings.Join(names, ","))
}

// register writes the key of a member, unless the member has registered before.
func (r *registry) register(ctx context.Context, key string, self *Member) error {
	ctx, cancel := context.WithTimeout(ctx, r.RequestTimeout)
	defer cancel()
	res, err := r.client.Txn().
		If(client.Compare(client.CreateRevision(key), "=", 0)).
		Then(client.OpPut(key, self.contents())).
		Else(client.OpGet(key)).
		Commit(ctx)
	if err != nil {
		return fmt.Errorf("register with --discovery-token %s: %w", r.Token, err)
	}
	if res.Succeeded {
		r.Logger.Info("registered at the discovery service", zap.String("key", key), zap.String("value", self.contents()))
		return nil
	}
	for _, one := range res.Responses[0].GetResponseRange().GetKvs() {
		if other := string(one.Value); other != self.contents() {
			return fmt.Errorf("--initial-advertise-peer-urls %s: another member has registered with the same URLs, %s. Each member must have URLs of its own that the others can reach. If this member has only changed its --name, delete %s at the discovery service",
				strings.Join(self.PeerURLs, ","), other, key)
		}
	}
	return nil
}

// wait blocks until the cluster is complete. It returns an error if other members have taken the
// last places, or the registration was deleted.
func (r *registry) wait(ctx context.Context, key string) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var changes client.WatchChan
	for {
		now, err := r.read(ctx)
		if err != nil {
			return "", err
		}
		if now.complete() {
			if !now.has(key) {
				return "", r.full(now)
			}
			return r.initialCluster(now)
		}
		if !now.has(key) {
			return "", fmt.Errorf("--discovery-token %s: the registration %s was deleted: start this member again", r.Token, key)
		}
		r.Logger.Info("waiting for other members to register at the discovery service", zap.Int("registered", len(now.members)), zap.Int("size", now.size))
		if changes == nil {
			changes = r.client.Watch(ctx, r.prefix, client.WithPrefix(), client.WithRev(now.revision+1))
		}
		if change, ok := <-changes; !ok {
			return "", ctx.Err()
		} else if err := change.Err(); errors.Is(err, errs.Compacted) {
			changes = nil // the missed events were compacted: read and watch again
		} else if err != nil {
			return "", fmt.Errorf("watch --discovery-token %s: %w", r.Token, err)
		}
	}
}

// initialCluster returns the members in the form of --initial-cluster, in which each name stands for one member. It
// fails if two members have the same name.
func (r *registry) initialCluster(s *registered) (string, error) {
	owners := map[string]string{}
	var all []string
	for _, one := range s.members {
		// Upstream's documentation separates URLs by "&".
		value := strings.ReplaceAll(string(one.Value), "&", ",")
		name, _, _ := strings.Cut(value, "=")
		if other, taken := owners[name]; taken {
			return "", fmt.Errorf("--discovery-token %s: two members have --name %s: %s and %s", r.Token, name, other, value)
		}
		owners[name] = value
		all = append(all, value)
	}
	return strings.Join(all, ","), nil
}
