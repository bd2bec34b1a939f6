// Package proposer proposes requests of this member to the cluster and waits for the results.
// It also waits for read barriers, and sends requests to the leader that only the leader can
// answer.
package proposer

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/replica"
)

// Config has the parts and settings of a Proposer. All fields must be set.
type Config struct {
	Replica *replica.Replica
	// View returns the published state.
	View func() *machine.View
	// FirstID is the initial value of the request ID counter; see FirstRequestID.
	FirstID uint64
	// RequestTimeout limits requests to the leader. Half of it limits CatchUp.
	RequestTimeout time.Duration
	// Stop is closed when the member stops. It ends requests to the leader.
	Stop <-chan struct{}
}

// Proposer proposes requests. It may be used by several goroutines.
type Proposer struct {
	c      Config
	nextID atomic.Uint64
}

// New returns a Proposer.
func New(c Config) *Proposer {
	p := &Proposer{c: c}
	p.nextID.Store(c.FirstID)
	return p
}

// FirstRequestID returns the initial value of the request ID counter: the low two bytes of the member ID, and
// 47 random bits. Results find their callers by the ID, and leases get such IDs. The time would not do in place of
// the random bits: two members may have the same low bytes and start together, and a clock may be set back.
func FirstRequestID(memberID uint64) uint64 {
	return memberID<<48 | rand.Uint64()>>17
}

// NewID returns a new request ID.
func (p *Proposer) NewID() uint64 { return p.nextID.Add(1) }

// Propose proposes r on behalf of the given user, and returns the result once r is applied. If ctx has
// already ended, it proposes nothing.
func (p *Proposer) Propose(ctx context.Context, by auth.Subject, r *etcdserverpb.InternalRaftRequest) (*machine.Result, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	r.Header = &etcdserverpb.RequestHeader{ID: p.NewID(), Username: by.User, AuthRevision: by.Revision}
	data, err := r.MarshalVT()
	if err != nil {
		return nil, err
	}
	done := make(resultWaiter, 1)
	if err := p.c.Replica.Propose(r.Header.ID, data, done); err != nil {
		return nil, err
	}
	p.c.Replica.Kick()
	select {
	case a := <-done:
		return a.result, a.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// resultWaiter is a replica.Caller for a goroutine that waits for the result. It needs a
// capacity of 1.
type resultWaiter chan struct {
	result *machine.Result
	err    error
}

// Done implements replica.Caller.
func (w resultWaiter) Done(result any, err error) {
	r, _ := result.(*machine.Result) // nil if err is set
	w <- struct {
		result *machine.Result
		err    error
	}{r, err}
}

// ProposeInTerm proposes r if this member leads in the given term. r must have a header. The result is passed to
// caller. Unlike Propose, it does not call Replica.Kick.
func (p *Proposer) ProposeInTerm(term uint64, r *etcdserverpb.InternalRaftRequest, caller replica.Caller) error {
	data, err := r.MarshalVT()
	if err != nil {
		return err
	}
	return p.c.Replica.ProposeInTerm(term, r.Header.ID, data, caller)
}

// Barrier blocks until the published state has all writes that were acknowledged before the
// call.
func (p *Proposer) Barrier(ctx context.Context) error { return p.await(ctx, p.c.Replica.Read) }

// await makes a request of the replica, and waits for the answer.
func (p *Proposer) await(ctx context.Context, request func(replica.Caller) error) error {
	done := make(Waiter, 1)
	if err := request(done); err != nil {
		return err
	}
	p.c.Replica.Kick()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Waiter is a replica.Caller for a goroutine that waits for the answer. It needs a capacity of
// 1.
type Waiter chan error

// Done implements replica.Caller.
func (w Waiter) Done(_ any, err error) { w <- err }

// confirmTimeout is the lowest limit of Confirm and of CatchUp.
const confirmTimeout = time.Second

// CatchUp does the same as Barrier, but waits for at most half of RequestTimeout. The limit must allow for four round
// trips: a barrier takes two at a follower, and may wait for the previous barrier. If ctx has a deadline, a follower
// waits for half of the remaining time, but at least confirmTimeout. The client can then try another member. Errors:
// errs.TimeoutWaitAppliedIndex, those of ContextError and of Barrier.
func (p *Proposer) CatchUp(ctx context.Context) error {
	available := p.c.RequestTimeout
	if deadline, ok := ctx.Deadline(); ok && !p.c.Replica.Status().IsLeader {
		available = min(available, time.Until(deadline))
	}
	return p.awaitWithin(ctx, max(available/2, confirmTimeout), p.c.Replica.Read)
}

// Confirm blocks until a majority has confirmed the leader; see replica.Core.Confirm. It waits for at most
// Replica.LongPause, or confirmTimeout if that is longer. A later answer would leave the leader in doubt again. Its errors
// are those of CatchUp.
func (p *Proposer) Confirm(ctx context.Context) error {
	return p.awaitWithin(ctx, max(p.c.Replica.LongPause(), confirmTimeout), p.c.Replica.Confirm)
}

func (p *Proposer) awaitWithin(ctx context.Context, limit time.Duration, request func(replica.Caller) error) error {
	if p.c.Replica.CanReadLocally() {
		return nil
	}
	short, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := p.await(short, request)
	switch {
	case ctx.Err() != nil:
		return ContextError(ctx)
	case errors.Is(err, context.DeadlineExceeded):
		return errs.TimeoutWaitAppliedIndex
	}
	return err
}

// ContextError returns the error for a context that has ended: errs.Timeout or errs.Canceled.
func ContextError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errs.Timeout
	}
	return errs.Canceled
}

// leaderPause is the pause before AtLeader retries a failed attempt, and between its checks of the leader.
const leaderPause = 50 * time.Millisecond

// AtLeader runs a request at the leader. It calls here(ctx) if this member leads, and otherwise there(ctx,
// urls) with the leader's peer URLs. It retries until the result is nil or errs.LeaseNotFound, ctx ends,
// RequestTimeout passes, or the member stops.
func (p *Proposer) AtLeader(ctx context.Context, here func(context.Context) error, there func(context.Context, []string) error) error {
	ctx, cancel := context.WithTimeout(ctx, p.c.RequestTimeout)
	defer cancel()
	for {
		raft := p.c.Replica.Status()
		leader, known := p.c.View().Members.Get(raft.Leader)
		err := error(errs.NoLeader)
		switch {
		case raft.IsLeader:
			err = here(ctx)
		case known && len(leader.PeerURLs) > 0:
			err = p.WhileLeads(ctx, leader.ID, func(ctx context.Context) error { return there(ctx, leader.PeerURLs) })
		}
		if err == nil || errors.Is(err, errs.LeaseNotFound) {
			return err
		}
		select {
		case <-time.After(leaderPause):
		case <-p.c.Stop:
			return errs.Stopped
		case <-ctx.Done():
			if errors.Is(err, errs.NoLeader) && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return errs.NoLeader
			}
			return ContextError(ctx)
		}
	}
}

// WhileLeads calls ask with a context that also ends when a member no longer leads. A leader that has lost its power or its network
// resets no connection. A renewal would otherwise wait for it while the next leader revokes the lease.
func (p *Proposer) WhileLeads(ctx context.Context, leader uint64, ask func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for p.c.Replica.Status().Leader == leader {
			select {
			case <-time.After(leaderPause):
			case <-ctx.Done():
				return
			}
		}
	})
	return ask(ctx)
}
