package lessor

import (
	"sync"
	"sync/atomic"
	"time"

	"etcd.alt/internal/histogram"
	"etcd.alt/internal/lease"
)

// Clock is the leader's clock for leases. Renewals, applied changes and the routine that
// revokes expired leases share it. The state machine reports changes of leases to it, so it
// exists before the Lessor.
type Clock struct {
	now  func() time.Duration
	pace lease.Pace
	mu   struct {
		sync.Mutex
		keeper *lease.Keeper
		ticks  int64 // Replica.Ticks at the last search for expired leases
		// lag is Lessor.lag at the last call of Keeper.MissedTicks, or before the promotion.
		lag time.Duration
		// reset is the term in which this member has reset the checkpoints; 0 if it writes checkpoints.
		reset uint64
		// ended has a channel for each expired lease that a client wants to renew. The channel is closed when the
		// lease is gone, when revocations are blocked, or when this member no longer leads.
		ended map[int64]chan struct{}
		// refills has the checkpoints of renewals that are proposed and not answered yet.
		refills map[refillKey]*refill
		// decisions has the checkpoints and revocations of Keeper.Look that may still be applied.
		decisions decisions
		// revocations has the last revocation that this member has logged as the leader, by lease ID.
		revocations map[int64]revocation
		// promoting is set while promoteLocked has released the lock. missed has the changes since then.
		promoting bool
		missed    []lease.Change
	}
	promoted *sync.Cond    // on mu; signals that promoting was cleared
	more     chan struct{} // capacity 1; signals that more leases may be revoked now

	granted, revoked, renewed, expired atomic.Uint64
	ttls                               *histogram.Histogram
}

// NewClock returns a Clock. now returns the time since some fixed moment. When this member
// becomes leader, all leases are extended by electionTimeout.
func NewClock(electionTimeout time.Duration, now func() time.Duration) *Clock {
	c := &Clock{now: now, more: make(chan struct{}, 1), ttls: histogram.New(1, histogram.Doubling(time.Second, 24))}
	c.pace, c.promoted = lease.Pace{Extension: electionTimeout}, sync.NewCond(&c.mu)
	c.mu.keeper = lease.NewKeeper(c.pace)
	c.mu.ended, c.mu.refills = map[int64]chan struct{}{}, map[refillKey]*refill{}
	c.mu.decisions.last, c.mu.decisions.lastExpiry = map[int64]uint64{}, map[int64]uint64{}
	c.mu.revocations = map[int64]revocation{}
	return c
}

// Applied is called with changes of leases, after their publication and before any client gets
// an answer.
func (c *Clock) Applied(changes []lease.Change) {
	for _, one := range changes {
		switch one.Kind {
		case lease.Granted:
			c.granted.Add(1)
			c.ttls.Observe(0, time.Duration(one.TTL)*time.Second)
		case lease.Revoked:
			c.revoked.Add(1)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.keeper.Apply(changes, c.now())
	if c.mu.promoting {
		c.mu.missed = append(c.mu.missed, changes...)
	}
	for _, one := range changes {
		if one.Kind == lease.Granted && c.mu.decisions.pending(one.ID) {
			c.mu.keeper.RequireCheckpoint(one.ID)
		}
		if gone := c.mu.ended[one.ID]; gone != nil && one.Kind == lease.Revoked {
			close(gone)
			delete(c.mu.ended, one.ID)
		}
	}
}

// OnBecomeLeader is called when this member leads in a term and is about to apply its first entry of
// that term. Leases that are granted from now on need no extension.
func (c *Clock) OnBecomeLeader(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.keeper.Term() != term { // keeperLocked may have promoted the keeper already
		c.mu.keeper.BecomeLeader(term)
	}
}

// promoteLocked promotes the Keeper for a term, with the leases of v. It releases the lock meanwhile: a million
// leases take a second, and a raft loop that waits so long in Applied loses its leadership.
func (c *Clock) promoteLocked(term uint64, v *lease.View) {
	k := c.mu.keeper
	c.mu.keeper, c.mu.promoting = lease.NewKeeper(c.pace), true
	c.mu.Unlock()
	k.Promote(term, v, c.now())
	c.mu.Lock()
	if c.mu.keeper.ExpectedTerm() <= term { // otherwise this member leads in a later term by now
		k.Apply(c.mu.missed, c.now())
		c.mu.keeper = k
	}
	c.mu.promoting, c.mu.missed = false, nil
	c.promoted.Broadcast()
}

// wakeLocked wakes all callers that wait for leases to be gone, so that they check again.
func (c *Clock) wakeLocked() {
	for id, gone := range c.mu.ended {
		close(gone)
		delete(c.mu.ended, id)
	}
}

// goneLocked returns a channel that is closed when an expired lease is gone, when leases cannot
// be revoked at present, or when this member does not lead any more.
func (c *Clock) goneLocked(id int64) <-chan struct{} {
	if c.mu.ended[id] == nil {
		c.mu.ended[id] = make(chan struct{})
	}
	return c.mu.ended[id]
}

// Counts has the lease counters since the start. Every member counts Granted and Revoked; only
// the leader counts Renewed and Expired. If a Stream repeats a slow renewal, both attempts count.
type Counts struct {
	Granted, Revoked, Renewed, Expired uint64
	// TTLs has the granted TTLs.
	TTLs histogram.Counts
}

// Counts returns the present values.
func (c *Clock) Counts() Counts {
	return Counts{c.granted.Load(), c.revoked.Load(), c.renewed.Load(), c.expired.Load(), c.ttls.Counts()}
}
