package lessor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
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

	m.stallApply() // the reset times out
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

func TestExpiry_RevokesKeysWhileAuthIsEnabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t)
		m.grant(1, 2)
		for _, r := range []*etcdserverpb.InternalRaftRequest{
			{Put: &etcdserverpb.PutRequest{Key: []byte("a"), Lease: 1}},
			{AuthUserAdd: &etcdserverpb.AuthUserAddRequest{Name: auth.Root, HashedPassword: "aGFzaA=="}},
			{AuthUserGrantRole: &etcdserverpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
			{AuthEnable: &etcdserverpb.AuthEnableRequest{}},
		} {
			m.propose(r)
		}
		m.pass(3 * time.Second)
		synctest.Wait()
		require.Zero(t, m.c.View().Leases.Len())
		require.EqualValues(t, 1, m.c.Clock.Counts().Expired)
	})
}

// The alarm CORRUPT precedes a revocation in the log, so the revocation fails. A renewal does not wait for the end of the alarm.
func TestExpiry_ResumesAfterAnAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t)
		alarm := func(action etcdserverpb.AlarmRequest_AlarmAction) *etcdserverpb.InternalRaftRequest {
			return &etcdserverpb.InternalRaftRequest{
				Header: m.ownHeader(), Alarm: &etcdserverpb.AlarmRequest{Action: action, MemberID: 1, Alarm: etcdserverpb.AlarmType_CORRUPT},
			}
		}
		renewed := m.renewExpired(1)
		require.NoError(t, m.c.Proposer.ProposeInTerm(m.c.Replica.Status().Term, alarm(etcdserverpb.AlarmRequest_ACTIVATE), dropped{}))
		m.tick()
		synctest.Wait()
		m.tick()
		require.ErrorIs(t, <-renewed, errs.LeaseNotFound)
		require.Equal(t, 1, m.c.View().Leases.Len())

		m.propose(alarm(etcdserverpb.AlarmRequest_DEACTIVATE))
		m.pass(5 * time.Second)
		synctest.Wait()
		require.Zero(t, m.c.View().Leases.Len())
	})
}
