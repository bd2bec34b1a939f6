package lessor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
)

// regranting returns a model in which lease 1 has 4 seconds left, and a checkpoint. Its revocation by a client and a grant
// of the same ID for 60 seconds are the only pending entries.
func regranting(t *testing.T) *model {
	m := newModel(t)
	m.submitGrant(1, 6)
	m.commit(1)
	m.run(2 * time.Second)
	m.commit(1)
	m.submitRevoke(1)
	m.submitGrant(1, 60)
	return m
}

// startRenewal renews a lease on a new goroutine. The channel receives the TTL.
func (m *model) startRenewal(id int64) <-chan int64 {
	r, result := m.request(id), make(chan int64, 1)
	go func() {
		ttl, _ := m.RenewHere(m.t.Context(), id)
		m.record(r, ttl)
		result <- ttl
	}()
	m.check()
	return result
}

func TestRegrant_RenewalWaitsForACheckpointOfTheEarlierLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := regranting(t)
		m.run(2 * time.Second)
		m.commit(2)
		ttl := m.startRenewal(1)
		require.Empty(t, ttl)
		m.commit(len(m.pending()))
		require.EqualValues(t, 60, <-ttl)
	})
}

func TestRegrant_RenewalWaitsForTheExpiryOfTheEarlierLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		m.submitGrant(1, 1) // too short for a checkpoint
		m.commit(1)
		m.run(time.Second)
		m.submitGrant(1, 60)
		m.run(8 * time.Second) // the revocation times out, and is repeated after the grant
		m.commit(2)
		ttl := m.startRenewal(1)
		require.Empty(t, ttl)
		m.stallApply()
		m.commit(len(m.pending()))
		m.step(true)
		require.Empty(t, ttl, "the commit of the refill is not enough")
		m.resumeApply()
		require.Zero(t, <-ttl)
	})
}

// The log has the refill of the earlier lease, and then a lower checkpoint of the new one.
func TestRegrant_SharesNoRefillWithTheEarlierLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := regranting(t)
		require.ErrorIs(t, m.renewAndCancel(1), errs.Canceled)
		m.check()
		m.commit(2)
		m.run(6 * time.Second)
		ttl := m.startRenewal(1)
		m.commit(1)
		require.Empty(t, ttl)
		m.commit(len(m.pending()))
		require.EqualValues(t, 60, <-ttl)
	})
}

func TestRegrant_NeedsNoRefillAfterAnAppliedExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		m.submitGrant(1, 4)
		m.commit(1)
		m.run(4 * time.Second)
		m.commit(len(m.pending()))
		m.submitGrant(1, 60)
		m.commit(1)
		require.NoError(t, m.renewAndCancel(1))
	})
}

// The ID is granted again after the renewal has found the earlier lease expired, and before it waits for the revocation.
func TestRegrant_RenewalDoesNotWaitForTheEndOfTheNewLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t)
		m.grant(1, 2)
		m.tick()
		m.now.Add(int64(3 * time.Second))
		view := m.c.View
		m.c.View = func() *machine.View { // RenewHere looks for alarms at that moment
			m.c.View = view
			m.propose(&etcdserverpb.InternalRaftRequest{LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: 1}})
			m.grant(1, 3600)
			return view()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ttl, err := m.RenewHere(ctx, 1)
		require.NoError(t, err)
		require.EqualValues(t, 3600, ttl)
	})
}

// An entry may be committed after its proposal has timed out.
func TestDecision_StaysPendingAfterATimeout(t *testing.T) {
	d := decisions{last: map[int64]uint64{}}
	d.add(lease.Lease{ID: 1}).Done(nil, errs.Timeout)
	d.prune()
	require.True(t, d.pending(1))
	d.add(lease.Lease{ID: 2}).Done(nil, nil)
	require.False(t, d.pending(1), "a later entry is applied")
}
