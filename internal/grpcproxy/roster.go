package grpcproxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
	"etcd.alt/internal/rpc"
)

// Roster has the proxies of a cluster: each puts its address under a common prefix, with a lease. MemberList
// returns the proxies, so clients that sync their endpoints do not switch to the members.
type Roster struct {
	// Prefix is where the proxies are registered; "" registers none.
	Prefix string
	// Address is the address at which clients reach this proxy.
	Address string
	// TTL is how many seconds a proxy that has ended stays registered.
	TTL    int
	Client *client.Client
	Logger *zap.Logger

	mu struct {
		sync.Mutex
		proxies map[string]registered // by key
	}
}

// registered is the value of a proxy's key. The name resolution of upstream's client reads it, too.
type registered struct {
	Op       int
	Addr     string
	Metadata string
}

// proxyMetadata is the JSON in registered.Metadata.
type proxyMetadata struct {
	Name string `json:"name"`
}

func (r *Roster) key() string { return r.Prefix + "/" + r.Address }

// Run registers this proxy and follows the others, until ctx ends.
func (r *Roster) Run(ctx context.Context) {
	if r.Prefix == "" {
		return
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for name, do := range map[string]func(context.Context) error{"register": r.register, "follow": r.follow} {
		tasks.Go(func() {
			for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, lastPause) {
				began := time.Now()
				if err := do(ctx); err != nil && ctx.Err() == nil {
					r.Logger.Warn("failed to "+name+" proxies", zap.String("resolver-prefix", r.Prefix), zap.Error(err))
				}
				if time.Since(began) > lastPause {
					pause = firstPause
				}
				sleep(ctx, pause)
			}
		})
	}
}

// register keeps the key of this proxy until ctx ends, or the lease is lost. If a client deletes the key, register puts it again.
func (r *Roster) register(ctx context.Context) error {
	session, err := concurrency.NewSession(ctx, r.Client, concurrency.WithTTL(r.TTL))
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		session.Close(ctx) // or else the key stays for the TTL
	}()
	meta, err := json.Marshal(proxyMetadata{hostname()})
	if err != nil {
		return err
	}
	value, err := json.Marshal(registered{Addr: r.Address, Metadata: string(meta)})
	if err != nil {
		return err
	}
	for {
		put, err := r.Client.Put(ctx, r.key(), string(value), client.WithLease(session.Lease()))
		if err != nil {
			return err
		}
		r.Logger.Info("registered the proxy", zap.String("key", r.key()), zap.Int("resolver-ttl", r.TTL))
		if err := r.awaitDeletion(ctx, session, put.Header.Revision); err != nil {
			return err
		}
	}
}

// awaitDeletion returns nil when the key of this proxy may have been deleted after a revision. It returns an error
// if ctx or the session ends first.
func (r *Roster) awaitDeletion(ctx context.Context, session *concurrency.Session, revision int64) error {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	select {
	case res := <-r.Client.Watch(watching, r.key(), client.WithRev(revision+1), client.WithFilterPut()):
		if errors.Is(res.Err(), errs.Compacted) {
			return nil
		}
		return cmp.Or(res.Err(), ctx.Err())
	case <-session.Done():
		return fmt.Errorf("the lease of %s was lost", r.key())
	}
}

func hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return "grpc-proxy"
	}
	return name
}

// longestFollow is the most seconds between two reads of all proxies.
const longestFollow = 60

// follow reads the keys of all proxies, and then their changes for one TTL, but at most for longestFollow. It then returns
// nil. After a restore of the cluster, a watch without a limit would wait for the old revision and report no error.
func (r *Roster) follow(ctx context.Context) error {
	now, err := r.Client.Get(ctx, r.Prefix+"/", client.WithPrefix())
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.mu.proxies = map[string]registered{}
	for _, kv := range now.Kvs {
		r.setLocked(string(kv.Key), kv.Value)
	}
	r.mu.Unlock()
	watching, cancel := context.WithTimeout(ctx, time.Duration(min(r.TTL, longestFollow))*time.Second)
	defer cancel()
	for res := range r.Client.Watch(watching, r.Prefix+"/", client.WithPrefix(), client.WithRev(now.Header.Revision+1)) {
		if res.Err() != nil {
			return res.Err()
		}
		r.mu.Lock()
		for _, e := range res.Events {
			if e.Type == client.EventDelete {
				delete(r.mu.proxies, string(e.Kv.Key))
			} else {
				r.setLocked(string(e.Kv.Key), e.Kv.Value)
			}
		}
		r.mu.Unlock()
	}
	return ctx.Err()
}

// setLocked adds a proxy, unless the value is not in the right format.
func (r *Roster) setLocked(key string, value []byte) {
	var one registered
	if json.Unmarshal(value, &one) == nil && one.Addr != "" {
		r.mu.proxies[key] = one
	}
}

// members returns the proxies as members of the cluster; this one alone if none is registered.
func (r *Roster) members() []*etcdserverpb.Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []*etcdserverpb.Member
	for _, one := range r.mu.proxies {
		var meta proxyMetadata
		json.Unmarshal([]byte(one.Metadata), &meta) // after an error, the name stays empty
		all = append(all, &etcdserverpb.Member{Name: meta.Name, ClientURLs: []string{one.Addr}})
	}
	slices.SortFunc(all, func(a, b *etcdserverpb.Member) int { return cmp.Compare(a.ClientURLs[0], b.ClientURLs[0]) })
	if len(all) == 0 {
		all = append(all, &etcdserverpb.Member{Name: hostname(), ClientURLs: []string{r.Address}})
	}
	return all
}

// memberList serves Cluster.MemberList.
func (p *Proxy) memberList(c *rpc.Call) {
	r := p.config.Roster
	if r == nil || strings.TrimSpace(r.Address) == "" {
		p.relay(c)
		return
	}
	c.Reply(&etcdserverpb.MemberListResponse{Header: &etcdserverpb.ResponseHeader{}, Members: r.members()})
}
