package lessor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
)

func TestCheckpoints_AreResetBesideAMemberOfUpstream(t *testing.T) {
	m := lead(t)
	barrier := int64(100)
	remaining := func() int64 {
		barrier++
		m.grant(barrier, 1000) // it is applied after the checkpoints
		one, ok := m.c.View().Leases.Get(1)
		require.True(t, ok)
		return one.Remaining
	}
	m.grant(1, 20)
	m.pass(10 * time.Second)
	require.NotZero(t, remaining())

	m.mixed.Store(true)
	m.tick()
	require.Zero(t, remaining())
	require.Equal(t, 21*time.Second, m.left(1), "a leader of upstream may have renewed the lease")
	m.pass(10 * time.Second)
	require.Zero(t, remaining())
	require.Equal(t, 11*time.Second, m.left(1))

	m.mixed.Store(false)
	m.pass(3 * time.Second)
	require.NotZero(t, remaining())
}

func TestCheckpoints_AreResetAgainAfterATimeout(t *testing.T) {
	m := lead(t, 2)
	m.grant(1, 20)
	m.pass(10 * time.Second)
	m.grant(2, 1000) // it is applied after the checkpoints

	m.apply.Lock() // the next grant blocks the apply stage, so the reset times out
	defer m.apply.Unlock()
	go m.c.Proposer.Propose(t.Context(), auth.Subject{}, &etcdserverpb.InternalRaftRequest{LeaseGrant: &etcdserverpb.LeaseGrantRequest{ID: 3, TTL: 1000}})
	m.wait(func() bool { return m.left(3) > 0 })
	m.mixed.Store(true)
	m.tick()
	due := func() bool {
		m.c.Clock.mu.Lock()
		defer m.c.Clock.mu.Unlock()
		return m.c.Clock.mu.reset == 0
	}
	require.False(t, due())
	m.wait(func() bool {
		m.c.Replica.Tick()
		return due()
	})
}
