package lessor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
