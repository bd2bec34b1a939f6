package concurrency

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/internal/recipe"
)

// defaultTTL is the TTL of a session's lease in seconds, without WithTTL.
const defaultTTL = 60

// Session is a lease that is kept alive until the session is closed or lost.
type Session struct {
	client *client.Client
	lease  client.LeaseID
	own    bool            // NewSession has granted the lease
	alive  context.Context // ends with the session
	cancel func()          // ends alive
	done   chan struct{}
	tasks  recipe.Tasks // goroutines that may outlive the call that started them
	mu     struct {
		sync.Mutex
		users map[string]map[*user]struct{} // by name
		marks map[string][]*mark            // by the name of a queue: the marks that no call uses
		lost  map[string]struct{}           // names with a key that may be written late, see routineSweep
	}
}

// ticket returns the recipe.Ticket for a call. The caller must have called s.use(name).
func (s *Session) ticket(name, value string) recipe.Ticket {
	return recipe.Ticket{
		Name: []byte(name), Lease: int64(s.lease), Value: []byte(value), Go: func(do func()) { s.tasks.Go(do) }, Session: s.alive,
		Written: func(created int64) { s.forgetLost(name, created) },
		Late:    func() { _ = s.releaseKey(s.alive, name) }, // the call has returned, so the error is dropped
	}
}

// asExpired wraps expired around an errs.LeaseNotFound, and returns other errors unchanged. A recipe returns
// errs.LeaseNotFound if the session ends before the key is written.
func asExpired(err, expired error) error {
	if errors.Is(err, errs.LeaseNotFound) {
		return fmt.Errorf("%w: %w", expired, err)
	}
	return err
}

// queueing returns the recipe.KV for calls that write the session's key for a name. It starts a
// sweep if the outcome of a write is unknown.
func (s *Session) queueing(name string) recipe.KV {
	return s.client.Recipes(func() { s.sweep(name) })
}

// sweep starts to delete the session's key for a name whenever it appears without a user. It is called
// if the outcome of a write is unknown: the write may still be applied for as long as the lease exists.
// sweep does nothing if the lease came from WithLease, since other sessions may use its keys.
func (s *Session) sweep(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.own {
		return
	}
	if s.mu.lost == nil {
		s.mu.lost = map[string]struct{}{}
		s.tasks.Go(s.routineSweep)
	}
	s.mu.lost[name] = struct{}{}
}

// sweepPause is the time between two sweeps.
const sweepPause = time.Second

// routineSweep deletes keys left by late writes until the session ends. Each sweep lists the keys
// of the lease in one request, regardless of the number of names in mu.lost.
func (s *Session) routineSweep() {
	tick := time.NewTicker(sweepPause)
	defer tick.Stop()
	for {
		res, err := s.client.TimeToLive(s.alive, s.lease, client.WithAttachedKeys())
		if err == nil { // else the next sweep may succeed
			s.sweepKeys(res.Keys)
		}
		select {
		case <-tick.C:
		case <-s.alive.Done():
			return
		}
	}
}

// sweepKeys deletes each key that belongs to a name in mu.lost and has no users.
func (s *Session) sweepKeys(keys [][]byte) {
	for _, key := range keys {
		name, ok := recipe.NameOf(key, int64(s.lease))
		s.mu.Lock()
		_, lost := s.mu.lost[name]
		s.mu.Unlock()
		if ok && lost && !s.used(name) {
			_ = s.abandon(s.alive, name) // after an error, the next sweep retries
		}
	}
}

// lost reports whether key, as created at the given revision, is known to have been deleted. If so, the
// lock or leadership that it stood for is lost.
func (s *Session) lost(key []byte, created int64) bool {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	res, err := s.client.Get(ctx, string(key), client.WithKeysOnly())
	return err == nil && (len(res.Kvs) == 0 || res.Kvs[0].CreateRevision != created)
}

// leaveTimeout bounds the requests that ignore the caller's context: the cleanup after a failed or cancelled call,
// and the removal of an item from a queue.
const leaveTimeout = 5 * time.Second

// releaseKey calls abandon with a timeout of its own. If that fails and the session granted its own
// lease, a background sweep retries.
func (s *Session) releaseKey(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	err := s.abandon(ctx, name)
	if err != nil {
		s.sweep(name)
	}
	return err
}

// abandon deletes the session's key for a name, unless it has users.
func (s *Session) abandon(ctx context.Context, name string) error {
	return recipe.Abandon(ctx, s.client.Recipes(nil), []byte(name), int64(s.lease), func() bool { return s.used(name) })
}

// SessionOption configures a Session.
type SessionOption func(*sessionOptions)

type sessionOptions struct {
	ttl   int
	lease client.LeaseID
}

// WithTTL sets the TTL of the session's lease in seconds. The default is 60.
func WithTTL(seconds int) SessionOption { return func(o *sessionOptions) { o.ttl = seconds } }

// WithLease creates the session on an existing lease, for example after a restart. Sessions
// on one lease share its locks: a lock released by one is released for all. A Lock, Campaign or
// Hold that fails may release it, too, unless its session had ended before the call. So use a name in
// one of them at a time.
func WithLease(id client.LeaseID) SessionOption { return func(o *sessionOptions) { o.lease = id } }

// NewSession creates a session. ctx bounds only the creation. The session lasts until Close or
// Orphan, or until its lease is lost.
func NewSession(ctx context.Context, c *client.Client, options ...SessionOption) (*Session, error) {
	o := sessionOptions{ttl: defaultTTL}
	for _, option := range options {
		option(&o)
	}
	var known []client.KeepAliveOption
	own := false
	switch {
	case o.ttl <= 0:
		return nil, fmt.Errorf("concurrency: WithTTL: TTL must be positive, got %d", o.ttl)
	case o.lease == client.NoLease:
		asked := time.Now()
		res, err := c.Grant(ctx, int64(o.ttl))
		if err != nil {
			return nil, err
		}
		o.lease, own, known = client.LeaseID(res.ID), true, append(known, client.WithGranted(asked, res.TTL))
	}
	kept, cancel := context.WithCancel(context.WithoutCancel(ctx))
	answers, err := c.KeepAlive(kept, o.lease, known...)
	if err != nil {
		cancel()
		return nil, err
	}
	s := &Session{client: c, lease: o.lease, own: own, done: make(chan struct{})}
	alive, end := context.WithCancel(context.Background()) // without the values of ctx, such as WithRequireLeader
	s.alive, s.cancel = alive, func() { cancel(); end() }
	s.mu.users, s.mu.marks = map[string]map[*user]struct{}{}, map[string][]*mark{}
	if !c.Tasks().Go(func() { s.routineWait(answers) }) {
		s.cancel()
		return nil, client.ErrClosed
	}
	return s, nil
}

// routineWait ends the session when its lease is lost or no longer kept alive. The client signals both
// by closing the channel answers.
func (s *Session) routineWait(answers <-chan *client.LeaseKeepAliveResponse) {
	for range answers {
		// discard responses until the channel is closed
	}
	s.cancel()
	close(s.done)
	s.tasks.End()
}

// Client returns the session's client.
func (s *Session) Client() *client.Client { return s.client }

// Lease returns the session's lease.
func (s *Session) Lease() client.LeaseID { return s.lease }

// Done returns a channel that is closed when the session has ended: by Close, by Orphan, or
// because its lease was lost.
func (s *Session) Done() <-chan struct{} { return s.done }

// Orphan ends the session but keeps its lease. Locks and leaderships are held until the TTL has
// passed. When Orphan returns, the session has no goroutine.
func (s *Session) Orphan() {
	s.cancel()
	<-s.done
	s.tasks.End()
}

// Close ends the session and revokes its lease, which releases all locks and leaderships. When
// Close returns, the session has no goroutine. If a member or the leader fails meanwhile, Close repeats the revocation,
// unless the lease came from WithLease. After such a failure, it cannot report a lease that had ended unnoticed.
func (s *Session) Close(ctx context.Context) error {
	s.Orphan()
	if !s.own { // the ID may be granted again, and an abandoned attempt would then revoke that lease
		_, err := s.client.Revoke(ctx, s.lease)
		return err
	}
	for attempt := 1; ; attempt++ {
		each := ctx
		if attempt < closeAttempts { // the last one waits for a member that is only slow
			each = recipe.WithFailover(ctx)
		}
		_, err := s.client.Revoke(each, s.lease)
		switch {
		case attempt > 1 && errors.Is(err, errs.LeaseNotFound):
			return nil // an earlier attempt has revoked the lease
		case attempt == closeAttempts || status.Code(err) != codes.Unavailable || ctx.Err() != nil:
			return err
		}
		sleep(ctx, retryPause)
	}
}

// closeAttempts limits the revocations of Close, so that it ends without a quorum, too.
const closeAttempts = 4
