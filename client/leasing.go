package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

const (
	// leasingTTL is the TTL of the lease for cached keys, in seconds.
	leasingTTL = 15
	// maxLeased bounds the number of cached and contested keys together. Further keys are read from the cluster.
	maxLeased = 100_000
	// leasedFor is how long a cached value is used before it is read again. It bounds staleness after a write that
	// bypasses Leasing. It is also the pause before another attempt to cache a key that is missing or has a lease.
	leasedFor = 10 * time.Second
	// contested is how long a key stays uncached after this client has lost its leasing key or failed to create it.
	contested = 2 * time.Second
	// deniedPause is the pause after an attempt without permission to watch the leasing keys. Each attempt writes to the raft log twice.
	deniedPause = time.Minute
	// revokeValue is what a writer puts into a leasing key to have its owner delete it.
	revokeValue = "REVOKE"
)

// Leasing returns a client that keeps the values of keys that it reads, so that further reads need no
// request. Calling release gives up all cached keys, so that other clients can write them without
// waiting. The client then still works, without a cache.
//
//	cached, release := c.Leasing("leases/")
//	defer release()
//	res, err := cached.Get(ctx, "config/color") // a request
//	res, err = cached.Get(ctx, "config/color")  // none
//
// For each cached key the client owns a key below prefix, its leasing key, with a lease. Before another client
// writes the cached key, it asks the owner to drop the value and delete the leasing key. If the owner does not
// answer, the write waits until the lease expires; its TTL is 15 seconds. So a cache is for keys that are read
// often and written seldom.
//
// Reads stay linearizable as long as all clients that write the keys do so through Leasing with the same
// prefix, or through "etcd grpc-proxy" with that prefix as --experimental-leasing-prefix. Other writes
// are seen up to ten seconds late. These guarantees assume that the clock of this machine does not
// stand still while the program runs.
//
// The cache answers single-key reads at the current revision, if the key exists and is not attached to a lease.
// Such an answer has the Header of the response from which the value was cached. All other calls go to the cluster.
// With an empty prefix nothing is cached, because leasing keys would be indistinguishable from other keys. Users
// need permission to read the whole prefix, and to write their leasing keys.
func (c *Client) Leasing(prefix string) (cached *Client, release func()) {
	return c.leasing(prefix, leasingTTL)
}

func (c *Client) leasing(prefix string, ttl int64) (cached *Client, release func()) {
	if prefix == "" {
		return c, func() {}
	}
	inner := *c
	inner.space, inner.order, inner.leases = "", nil, nil
	l := &leasing{c: &inner, prefix: c.space + prefix, ttl: ttl, done: make(chan struct{})}
	l.mu.contested = map[string]time.Time{}
	ctx, cancel := context.WithCancel(context.Background())
	l.ctx = ctx
	if !c.tasks.Go(l.routineHold) {
		close(l.done)
	}
	with := *c
	with.leases = l
	return &with, func() {
		cancel()
		<-l.done
	}
}

// leasing has the cached keys of a client. Keys are as the server stores them, including any namespace
// prefix.
type leasing struct {
	c      *Client
	prefix string // of leasing keys
	ttl    int64
	ctx    context.Context
	done   chan struct{}

	mu struct {
		sync.Mutex
		lease     LeaseID              // 0 without one
		until     time.Time            // the lease lasts at least until then
		held      map[string]*leased   // by key
		contested map[string]time.Time // by key: the time before which it is not cached
	}
}

// leased is a key whose leasing key this client owns, or is about to create. It is guarded by
// leasing.mu.
type leased struct {
	lease   LeaseID // of the leasing key
	created int64   // the creation revision of the leasing key; 0 if it is not known yet
	kv      *KeyValue
	header  *ResponseHeader
	read    time.Time // when kv was asked for
	writing int       // number of this client's writes of the key in flight
	writes  int       // number of this client's writes of the key so far
}

// routineHold holds a lease, and replaces it when it is lost, until the client is closed or released.
func (l *leasing) routineHold() {
	defer close(l.done)
	var said string // the last logged error; with authentication and no user, it is the same for ever
	for pause := firstPause; l.ctx.Err() == nil; pause = min(2*pause, lastPause) {
		began := time.Now()
		err := l.hold(l.ctx)
		if time.Since(began) > lifeOf(l.ttl) {
			pause, said = firstPause, ""
		}
		if err != nil && l.ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			l.c.logger.Warn("no lease for cached keys; retrying", zap.Error(err))
		}
		if errors.Is(err, errs.PermissionDenied) {
			pause = deniedPause
		}
		select {
		case <-time.After(pause):
		case <-l.c.closed:
			return
		case <-l.ctx.Done():
		}
	}
}

// hold creates a lease and keeps it until it is lost or ctx ends.
//
// The lease is renewed only while the watch is alive: a client that may miss the revoke requests of
// writers must lose its keys. A partitioned member also answers progress requests, so a response counts
// only if it has at least the revision of the preceding renewal.
func (l *leasing) hold(ctx context.Context) error {
	began := time.Now()
	grant, err := l.grant(ctx)
	if err != nil {
		return err
	}
	id, ttl := LeaseID(grant.ID), lifeOf(grant.TTL)
	l.begin(id, began.Add(ttl))
	defer l.end(id)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The metadata selects a stream for this lease, because a watch of a future revision stops the progress responses of its stream.
	watching := metadata.AppendToOutgoingContext(ctx, "watch-stream", fmt.Sprintf("leasing-%x", id))
	requests := l.c.Watch(watching, l.prefix, WithPrefix(), WithRev(grant.Header.Revision+1))
	type renewal struct {
		revision int64
		err      error
	}
	renewed := make(chan renewal, 1)
	alive, renewing := began, false
	known, least := int64(0), int64(0) // known: the revision of the last renewal; least: known at the last progress request
	tick := time.NewTicker(ttl / 5)
	defer tick.Stop()
	for {
		select {
		case res, ok := <-requests:
			if !ok {
				return ctx.Err()
			}
			if err := res.Err(); err != nil {
				return err
			}
			if res.Header.GetRevision() >= least {
				alive = time.Now()
			}
			l.take(ctx, id, res.Events)
		case now := <-tick.C:
			least = known
			l.c.RequestProgressOf(watching)
			if l.expired(now) {
				return errors.New("client: the lease was not renewed in time")
			}
			l.evict(ctx, now)
			if renewing || now.Sub(alive) > ttl/2 {
				continue
			}
			renewing = true
			if !l.c.tasks.Go(func() {
				revision, err := l.renew(ctx, id)
				renewed <- renewal{revision, err}
			}) {
				return ErrClosed
			}
		case r := <-renewed:
			if renewing = false; errors.Is(r.err, errs.LeaseNotFound) {
				return r.err
			}
			known = max(known, r.revision)
		}
	}
}

// grantTimeout limits the grant of a lease. The caller's deadlines do not apply, and no key is cached until the grant returns.
const grantTimeout = 10 * time.Second

func (l *leasing) grant(ctx context.Context) (*LeaseGrantResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	return l.c.Grant(ctx, l.ttl)
}

func (l *leasing) begin(id LeaseID, until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.lease, l.mu.held = id, map[string]*leased{}
	l.extendLocked(until)
}

// extendLocked sets the end of the lease, less a tenth of the TTL in case the member's clock is faster.
func (l *leasing) extendLocked(until time.Time) {
	l.mu.until = until.Add(-lifeOf(l.ttl) / 10)
}

// end drops all cached keys, and then revokes the lease.
func (l *leasing) end(id LeaseID) {
	l.mu.Lock()
	l.mu.lease, l.mu.held = 0, nil
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), lastPause)
	defer cancel()
	_, _ = l.c.Revoke(ctx, id) // after an error, the lease expires instead
}

func (l *leasing) expired(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expiredLocked(now)
}

// expiredLocked reports whether the lease may have ended, by the monotonic clock or by the wall clock. The monotonic
// clock may stop while the machine is suspended.
func (l *leasing) expiredLocked(now time.Time) bool {
	return now.After(l.mu.until) || now.Round(0).After(l.mu.until)
}

// renew renews the lease, and returns the revision of the member that has answered.
func (l *leasing) renew(ctx context.Context, id LeaseID) (revision int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, lifeOf(l.ttl))
	defer cancel()
	asked := time.Now()
	res, err := l.c.KeepAliveOnce(ctx, id)
	if err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.lease == id {
		l.extendLocked(asked.Add(lifeOf(res.TTL)))
	}
	return res.Header.GetRevision(), nil
}

// take handles watch events of leasing keys: revoke requests of writers, and deletions.
func (l *leasing) take(ctx context.Context, id LeaseID, events []*Event) {
	for _, e := range events {
		key := string(e.Kv.Key[len(l.prefix):])
		switch {
		case e.Type == EventDelete:
			l.drop(key, e.Kv.ModRevision)
		case LeaseID(e.Kv.Lease) == id && string(e.Kv.Value) == revokeValue:
			l.drop(key, e.Kv.ModRevision)
			l.c.tasks.Go(func() { l.routineGiveUp(ctx, e.Kv) })
		}
	}
}

// drop removes a cached key because its leasing key changed at revision. It ignores a change that is
// not later than the creation of the leasing key that this client now owns.
func (l *leasing) drop(key string, revision int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if one := l.mu.held[key]; one != nil && one.created < revision {
		l.leaveLocked(key, one, contested)
	}
}

// leave removes a cached key, and keeps it from being cached again until pause has passed.
func (l *leasing) leave(key string, one *leased, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaveLocked(key, one, pause)
}

func (l *leasing) leaveLocked(key string, one *leased, pause time.Duration) {
	if l.mu.held[key] == one {
		delete(l.mu.held, key)
		l.mu.contested[key] = time.Now().Add(pause)
	}
}

// giveUp deletes a leasing key of this client.
func (l *leasing) giveUp(ctx context.Context, kv *KeyValue) error {
	_, err := l.guarded(ctx, &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{created(kv.Key, nil, kv.CreateRevision)},
		Success: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &etcdserverpb.DeleteRangeRequest{Key: kv.Key}}}},
	})
	return err
}

// routineGiveUp retries giveUp until it succeeds or ctx ends. A writer blocks as long as the leasing key exists, and
// does not repeat its revoke request.
func (l *leasing) routineGiveUp(ctx context.Context, kv *KeyValue) {
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		err := l.giveUp(ctx, kv)
		if err == nil || ctx.Err() != nil {
			return
		}
		l.c.logger.Warn("failed to delete a leasing key", zap.Error(err), zap.Duration("pause", pause))
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// guarded executes an idempotent transaction, which is retried like a read.
func (l *leasing) guarded(ctx context.Context, txn *etcdserverpb.TxnRequest) (*TxnResponse, error) {
	return call[TxnResponse](ctx, l.c, methodGuardedTxn, txn)
}

func (l *leasing) name(key []byte) []byte { return append([]byte(l.prefix), key...) }

// created returns the condition that key, or each key in [key, end) if end is set, was created at revision.
func created(key, end []byte, revision int64) *etcdserverpb.Compare {
	return &etcdserverpb.Compare{Key: key, RangeEnd: end, Target: etcdserverpb.Compare_CREATE, TargetUnion: &etcdserverpb.Compare_CreateRevision{CreateRevision: revision}}
}

func reading(key, end []byte) *etcdserverpb.RequestOp {
	return &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: &etcdserverpb.RangeRequest{Key: key, RangeEnd: end}}}
}

// call handles writes and cacheable reads. For any other request, done is false and nothing is sent.
func (l *leasing) call(ctx context.Context, c *Client, m method, req proto.Message) (res proto.Message, done bool, err error) {
	in := *c // a copy without namespace and cache, which keeps the read ordering of c
	in.space, in.leases = "", nil
	switch req := c.enter(req).(type) {
	case *etcdserverpb.RangeRequest:
		if len(req.RangeEnd) > 0 || req.Revision != 0 || req.MinModRevision|req.MaxModRevision|req.MinCreateRevision|req.MaxCreateRevision != 0 {
			return nil, false, nil
		}
		res, err = l.get(ctx, &in, m, req)
	case *etcdserverpb.PutRequest:
		res, err = l.put(ctx, &in, req)
	case *etcdserverpb.DeleteRangeRequest:
		res, err = l.delete(ctx, &in, req)
	case *etcdserverpb.TxnRequest:
		if m.reads {
			return nil, false, nil
		}
		res, err = l.txn(ctx, &in, req)
	default:
		return nil, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	c.leave(res)
	return res, true, nil
}
