package lessor

import (
	"errors"
	"maps"
	"sync/atomic"

	"etcd.alt/api/errs"
	"etcd.alt/internal/lease"
)

// decisions tracks the lower checkpoints and the revocations that the leader has proposed, until they are applied or lost.
// An entry names a lease only by its ID. If the ID is granted again earlier in the log, the entry shortens or ends the new lease.
// So a renewal of that lease must wait for the log.
//
// Decisions are numbered in the order of the log. One that has timed out stays pending until a later one is applied.
// Clock.mu guards count and the maps.
type decisions struct {
	count      uint64
	last       map[int64]uint64 // the number of the last decision, by lease ID
	lastExpiry map[int64]uint64 // the same for expiries only
	applied    atomic.Uint64    // no decision up to this number is pending
}

// add records a decision about leases. The caller proposes it before it releases Clock.mu.
func (d *decisions) add(leases ...lease.Lease) decision {
	d.count++
	for _, one := range leases {
		d.last[one.ID] = d.count
	}
	return decision{d, d.count}
}

// addExpiry is like add, for the revocation of an expired lease.
func (d *decisions) addExpiry(id int64) decision {
	added := d.add(lease.Lease{ID: id})
	d.lastExpiry[id] = added.number
	return added
}

// pending reports whether a decision about a lease ID may still be applied.
func (d *decisions) pending(id int64) bool { return d.last[id] > d.applied.Load() }

// expiring reports whether an expiry of a lease ID may still be applied. Revocations by clients do not count.
func (d *decisions) expiring(id int64) bool { return d.lastExpiry[id] > d.applied.Load() }

// prune deletes the IDs without a pending decision.
func (d *decisions) prune() {
	applied := d.applied.Load()
	isApplied := func(_ int64, number uint64) bool { return number <= applied }
	maps.DeleteFunc(d.last, isApplied)
	maps.DeleteFunc(d.lastExpiry, isApplied)
}

// decision receives the result of a proposal.
type decision struct {
	all    *decisions
	number uint64
}

// Done implements replica.Caller.
func (d decision) Done(_ any, err error) {
	if err == nil || errors.Is(err, errs.LeaseNotFound) {
		d.all.applied.Store(d.number)
	}
}
