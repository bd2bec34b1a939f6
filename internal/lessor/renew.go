package lessor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/proposer"
)

// Renew renews a lease and returns its TTL in seconds: here if this member leads, otherwise at the leader. Errors:
// errs.LeaseNotFound, for an unknown or expired lease; errs.NoLeader, Timeout, Canceled, Stopped,
// TimeoutWaitAppliedIndex.
func (l *Lessor) Renew(ctx context.Context, id int64) (ttl int64, err error) {
	if ttl, err = l.RenewHere(ctx, id); !errors.Is(err, errs.NotPrimaryLessor) {
		return ttl, err
	}
	err = l.c.Proposer.AtLeader(ctx, func(ctx context.Context) error {
		ttl, err = l.RenewHere(ctx, id)
		return err
	}, func(ctx context.Context, urls []string) error {
		ttl, err = l.c.Renew(ctx, urls, id)
		return err
	})
	return ttl, err
}

// RenewHere renews a lease if this member leads; otherwise it returns errs.NotPrimaryLessor.
func (l *Lessor) RenewHere(ctx context.Context, id int64) (int64, error) {
	one := [...]Renewal{{ID: id}}
	for {
		if leads, err := l.renewAtOnce(ctx, one[:]); err != nil {
			return 0, err
		} else if !leads {
			return 0, errs.NotPrimaryLessor
		}
		var err error
		switch r := &one[0]; {
		case r.outcome == lease.Renewed:
			return r.TTL, nil
		case r.outcome == lease.Ended && !revocationBlocked(l.c.View()):
			err = l.waitFor(ctx, l.gone(id))
		case r.outcome == lease.Ended, r.outcome == lease.Unknown:
			if r.caughtUp {
				return 0, errs.LeaseNotFound // an ended lease is revoked once the alarm is disarmed
			}
			// Another member may have granted the ID just now. It may also lead, and have renewed the lease.
			err, r.caughtUp = l.c.Proposer.CatchUp(ctx), true
		}
		if err != nil {
			return 0, err
		}
	}
}

// Renewal is a lease to renew, and the result.
type Renewal struct {
	ID, TTL int64
	outcome lease.Renewal
	mark    uint32
	// caughtUp means that a read barrier has passed since the request arrived.
	caughtUp bool
}

// forwardBatch runs renewBatch at the leader.
func (l *Lessor) forwardBatch(ctx context.Context, all []Renewal) error {
	ids := make([]int64, len(all))
	for i := range all {
		ids[i] = all[i].ID
	}
	return l.c.Proposer.AtLeader(ctx, func(ctx context.Context) error {
		return l.renewBatch(ctx, all)
	}, func(ctx context.Context, urls []string) error {
		ttls, err := l.c.RenewBatch(ctx, urls, ids)
		for i, ttl := range ttls {
			all[i].TTL = ttl
		}
		return err
	})
}

// RenewBatchHere renews leases with at most one new checkpoint, and returns a TTL for each. If this member does not lead, it
// returns errs.NotPrimaryLessor. A lease that would delay the others gets a TTL of 0, and the caller must renew it again.
// Such a lease is unknown, has expired, may be revoked, or needs another checkpoint or a confirmation of the leadership.
func (l *Lessor) RenewBatchHere(ctx context.Context, ids []int64) ([]int64, error) {
	all := make([]Renewal, len(ids))
	for i, id := range ids {
		all[i].ID = id
	}
	if err := l.renewBatch(ctx, all); err != nil {
		return nil, err
	}
	ttls := make([]int64, len(all))
	for i := range all {
		ttls[i] = all[i].TTL
	}
	return ttls, nil
}

// renewBatch is like RenewBatchHere, but sets the TTLs in place.
func (l *Lessor) renewBatch(ctx context.Context, all []Renewal) error {
	if leads, err := l.renewAtOnce(ctx, all); err != nil {
		return err
	} else if !leads {
		return errs.NotPrimaryLessor
	}
	for i := range all {
		if all[i].outcome != lease.Renewed {
			all[i].TTL = 0
		}
	}
	return nil
}

// renewInMemory sets the TTLs of leases, and reports whether this member could renew all of them without waiting. If not,
// the caller must renew all of them again.
func (l *Lessor) renewInMemory(all []Renewal) bool {
	c := l.c.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.keeperLocked() == nil {
		return false
	}
	now := c.now()
	for i := range all {
		r := &all[i]
		if l.renewLocked(r, now); r.outcome != lease.Renewed {
			return false
		}
	}
	c.renewed.Add(uint64(len(all)))
	return true
}

// renewAtOnce renews leases and reports whether this member has led in the same term throughout.
// Leases with too low a remaining TTL in the log need a refill. renewAtOnce waits only for
// these refills, and then renews all leases again. If another checkpoint of a lease was written
// meanwhile, the caller must renew that lease again. If leads is false, the caller must renew all
// leases again. An error concerns all leases.
func (l *Lessor) renewAtOnce(ctx context.Context, all []Renewal) (leads bool, err error) {
	c := l.c.Clock
	c.mu.Lock()
	k := l.keeperLocked()
	if k == nil {
		c.mu.Unlock()
		return false, nil
	}
	term, now, renewed, unconfirmed := k.Term(), c.now(), uint64(0), false
	for i := range all {
		r := &all[i]
		l.renewLocked(r, now)
		switch r.outcome {
		case lease.Renewed:
			renewed++
		case lease.LeadershipUnconfirmed:
			unconfirmed = true
		}
	}
	if unconfirmed {
		c.mu.Unlock()
		return l.confirmLeadership(ctx, term, all)
	}
	refills, err := l.refillLocked(term, all)
	c.mu.Unlock()
	c.renewed.Add(renewed)
	if err != nil || len(refills) == 0 {
		return true, err
	}
	l.c.Replica.Kick()
	switch err := l.awaitRefills(ctx, refills, all); {
	case errors.Is(err, errs.ProposalDropped): // another member leads
		return false, nil
	case err != nil:
		return true, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if k = l.keeperLocked(); k == nil || k.Term() != term {
		return false, nil // the results belong to the earlier term
	}
	now = c.now()
	for i := range all {
		r := &all[i]
		if counted := r.outcome == lease.Renewed; counted || r.outcome == lease.NeedsCheckpoint {
			if l.renewLocked(r, now); r.outcome == lease.Renewed && !counted {
				c.renewed.Add(1)
			}
		}
	}
	return true, nil
}

// confirmLeadership confirms that this member still leads in a term, after it may have been
// suspended, and renews the leases.
func (l *Lessor) confirmLeadership(ctx context.Context, term uint64, all []Renewal) (leads bool, err error) {
	c := l.c.Clock
	began := c.now()
	if err := l.c.Proposer.Confirm(ctx); err != nil {
		return false, nil // the caller asks the current leader
	}
	c.mu.Lock()
	if k := l.keeperLocked(); k != nil && k.Term() == term {
		k.ConfirmLeader(began)
	}
	c.mu.Unlock()
	return l.renewAtOnce(ctx, all)
}

// gone returns a channel that is closed when an expired lease is gone, when leases cannot be
// revoked at present, or when this member does not lead any more.
func (l *Lessor) gone(id int64) <-chan struct{} {
	c := l.c.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := l.keeperLocked(); k != nil {
		if left, there := k.Left(id, c.now()); there && left == 0 { // otherwise the ID may have been granted again
			k.Expedite(id)
			return c.goneLocked(id)
		}
	}
	closed := make(chan struct{})
	close(closed)
	return closed
}

// waitFor waits until done is closed.
func (l *Lessor) waitFor(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-l.c.Stop:
		return errs.Stopped
	case <-ctx.Done():
		return proposer.ContextError(ctx)
	}
}

// TimeToLive returns the remaining TTL of a lease: from this member if it leads, otherwise from
// the leader. The errors are those of Renew. The response has no header.
func (l *Lessor) TimeToLive(ctx context.Context, id int64, keys bool) (res *etcdserverpb.LeaseTimeToLiveResponse, err error) {
	if res, err = l.TimeToLiveHere(ctx, id, keys); !errors.Is(err, errs.NotPrimaryLessor) {
		return res, err
	}
	err = l.c.Proposer.AtLeader(ctx, func(ctx context.Context) error {
		res, err = l.TimeToLiveHere(ctx, id, keys)
		return err
	}, func(ctx context.Context, urls []string) error {
		res, err = l.c.TimeToLive(ctx, urls, id, keys)
		return err
	})
	return res, err
}

// TimeToLiveHere returns the remaining TTL of a lease, and its keys if requested, if this
// member leads; otherwise errs.NotPrimaryLessor. The other errors are those of Renew. The
// response has no header.
func (l *Lessor) TimeToLiveHere(ctx context.Context, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	if !l.c.Replica.Status().IsLeader {
		return nil, errs.NotPrimaryLessor
	}
	if err := l.c.Proposer.CatchUp(ctx); err != nil {
		return nil, err
	}
	c := l.c.Clock
	c.mu.Lock()
	k := l.keeperLocked()
	var left time.Duration
	var tracked bool
	if k != nil {
		left, tracked = k.Left(id, c.now())
	}
	view := l.c.View().Leases // under the lock, so it is at least as new as the Keeper
	c.mu.Unlock()
	one, ok := view.Get(id)
	switch {
	case k == nil:
		return nil, errs.NotPrimaryLessor
	case !ok:
		return nil, errs.LeaseNotFound
	case !tracked: // the grant is published, and Clock.Applied is about to be called
		left = time.Duration(one.TTL) * time.Second
	}
	res := &etcdserverpb.LeaseTimeToLiveResponse{ID: id, TTL: int64(left / time.Second), GrantedTTL: one.TTL}
	if keys {
		view.EachKey(id, func(key string) bool {
			res.Keys = append(res.Keys, []byte(key))
			return true
		})
	}
	return res, nil
}

// leftAtOnce is the number of leases that ByExpiry looks up before it releases the lock.
const leftAtOnce = 1000

// ByExpiry returns the leases in the order of their expiry. A member that does not lead uses the
// remaining TTL in the log.
func (l *Lessor) ByExpiry(v *lease.View) []int64 {
	type ending struct {
		id int64
		in time.Duration
	}
	all := make([]ending, 0, v.Len())
	v.Each(func(one lease.Lease) bool {
		all = append(all, ending{one.ID, time.Duration(one.Left()) * time.Second}) // overwritten below if this member leads
		return true
	})
	for some := range slices.Chunk(all, leftAtOnce) { // the lock is free between the chunks
		c := l.c.Clock
		c.mu.Lock()
		if k, now := l.keeperLocked(), c.now(); k != nil {
			for i := range some {
				if left, tracked := k.Left(some[i].id, now); tracked {
					some[i].in = left
				}
			}
		}
		c.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b ending) int { return cmp.Or(cmp.Compare(a.in, b.in), cmp.Compare(a.id, b.id)) })
	ids := make([]int64, len(all))
	for i, e := range all {
		ids[i] = e.id
	}
	return ids
}
