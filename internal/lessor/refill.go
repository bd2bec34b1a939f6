package lessor

import (
	"context"
	"slices"
	"time"

	"etcd.alt/internal/lease"
	"etcd.alt/internal/proposer"
)

// refill is a proposed checkpoint with the full TTL of leases. All renewals of these leases share it until it is applied.
// Clients and proxies repeat a renewal that takes long, and must not wait for a new write each time.
type refill struct {
	clock *Clock
	keys  []refillKey
	done  chan struct{} // closed when err is set
	err   error
	// committed is closed if the renewals need not wait until the entry is applied.
	committed chan struct{}
}

func (f *refill) isCommitted() bool {
	select {
	case <-f.committed:
		return true
	default:
		return false
	}
}

// refillKey identifies the checkpoint that a renewal needs. mark is a result of lease.Keeper.Renew.
type refillKey struct {
	term uint64
	id   int64
	mark uint32
}

// renewLocked renews a lease in the Keeper and sets the results in r. A committed refill counts as applied. A lease that
// may be revoked counts as unknown until the renewal has caught up.
func (l *Lessor) renewLocked(r *Renewal, now time.Duration) {
	c := l.c.Clock
	k := c.mu.keeper
	r.TTL, r.outcome, r.mark = k.Renew(r.ID, now)
	switch {
	case r.outcome != lease.Ended && !r.caughtUp && l.mayBeRevokedLocked(r.ID):
		r.outcome = lease.Unknown
	case r.outcome == lease.NeedsCheckpoint:
		if f := c.mu.refills[refillKey{k.Term(), r.ID, r.mark}]; f != nil && f.isCommitted() {
			r.outcome = lease.Renewed
		}
	}
}

// refillLocked returns the refills that renewals must wait for. It proposes one for the leases that have none.
func (l *Lessor) refillLocked(term uint64, all []Renewal) (refills []*refill, err error) {
	c := l.c.Clock
	var keys []refillKey
	var leases []lease.Lease
	for _, r := range all {
		if r.outcome != lease.NeedsCheckpoint {
			continue
		}
		key := refillKey{term, r.ID, r.mark}
		if pending := c.mu.refills[key]; pending == nil {
			keys, leases = append(keys, key), append(leases, lease.Lease{ID: r.ID})
		} else if !slices.Contains(refills, pending) {
			refills = append(refills, pending)
		}
	}
	if len(keys) == 0 {
		return refills, nil
	}
	f := &refill{clock: c, keys: keys, done: make(chan struct{}), committed: make(chan struct{})}
	if err := l.checkpointLocked(term, leases, f); err != nil {
		return nil, err
	}
	for _, key := range keys {
		c.mu.refills[key] = f
	}
	return append(refills, f), nil
}

// refreshInterval is shorter than the time from a renewal to the next checkpoint of any lease.
const refreshInterval = time.Second

// awaitRefills blocks until the refills are applied or committed, or one has failed. Meanwhile it renews all leases in memory.
// Otherwise they would get a lower checkpoint during a slow write, and their renewals would have to wait for a second one.
func (l *Lessor) awaitRefills(ctx context.Context, refills []*refill, all []Renewal) error {
	refresh := time.NewTicker(refreshInterval)
	defer refresh.Stop()
	for len(refills) > 0 {
		select {
		case <-refills[0].done:
			if err := refills[0].err; err != nil && !refills[0].isCommitted() {
				return err
			}
			refills = refills[1:]
		case <-refills[0].committed:
			refills = refills[1:]
		case <-refresh.C:
			l.c.Clock.refresh(all)
		case <-ctx.Done():
			return proposer.ContextError(ctx)
		}
	}
	return nil
}

// refresh moves the deadlines of leases as a renewal does.
func (c *Clock) refresh(all []Renewal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	for _, r := range all {
		c.mu.keeper.Renew(r.ID, now)
	}
}

// Committed implements replica.CommitCaller. An earlier entry may take seconds to apply, and clients would give up their
// sessions meanwhile. The commit is enough, because each later leader applies the refill before it ends a lease.
//
// It is not enough if the expiry of an earlier lease with the same ID may precede the refill; see decisions.
func (f *refill) Committed() {
	c := f.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.ContainsFunc(f.keys, func(key refillKey) bool { return c.mu.decisions.expiring(key.id) }) {
		close(f.committed)
	}
}

// Done implements replica.Caller. It updates the Keeper even if all renewals were cancelled, because they may be repeated.
func (f *refill) Done(_ any, err error) {
	c := f.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	for _, key := range f.keys {
		delete(c.mu.refills, key)
		if k := c.mu.keeper; err == nil && k.Term() == key.term {
			k.CheckpointApplied(key.id, key.mark, now)
		}
	}
	f.err = err
	close(f.done)
}
