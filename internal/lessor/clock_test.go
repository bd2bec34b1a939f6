package lessor

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
)

// The promotion of many leases takes long. Grants and revocations are applied meanwhile, and the
// Keeper has them afterwards. A renewal waits for the promotion.
func TestPromotion_DoesNotDelayTheLog(t *testing.T) {
	m := lead(t)
	m.grant(1, 10)
	m.grant(2, 10)
	began, proceed := make(chan struct{}), make(chan struct{})
	pause := func() { close(began); <-proceed }
	m.onNow.Store(&pause)
	var calls sync.WaitGroup
	finish := sync.OnceFunc(func() { close(proceed); calls.Wait() })
	defer finish()
	calls.Go(func() { m.tick() })
	<-began

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var ttl int64
	var renewal error
	calls.Go(func() { ttl, renewal = m.RenewHere(ctx, 1) })
	for _, r := range []*etcdserverpb.InternalRaftRequest{
		{LeaseGrant: &etcdserverpb.LeaseGrantRequest{ID: 3, TTL: 30}},
		{LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: 2}},
	} {
		applied := make(chan error, 1)
		calls.Go(func() { // Propose may run the raft loop, and then does not return when ctx ends
			_, err := m.c.Proposer.Propose(ctx, auth.Subject{}, r)
			applied <- err
		})
		select {
		case err := <-applied:
			require.NoError(t, err)
		case <-ctx.Done():
			t.Fatal("the log waits for the promotion")
		}
	}
	finish()

	require.NoError(t, renewal)
	require.EqualValues(t, 10, ttl)
	require.Equal(t, 30*time.Second, m.left(3))
	_, err := m.RenewHere(ctx, 2)
	require.ErrorIs(t, err, errs.LeaseNotFound)
}

// If the member is elected again during a promotion, the result belongs to an old term.
func TestPromotion_IsDroppedAfterAnotherElection(t *testing.T) {
	var c *Clock
	c = NewClock(time.Second, func() time.Duration {
		c.OnBecomeLeader(5)
		return 0
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.promoteLocked(3, lead(t).c.View().Leases)
	require.Zero(t, c.mu.keeper.Term())
	require.EqualValues(t, 5, c.mu.keeper.ExpectedTerm())
}
