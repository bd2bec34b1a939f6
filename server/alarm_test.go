package server

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// A member refuses puts because of an alarm that another member has raised. It
// raises none itself.
func TestAlarm_IsNotRaisedForAnotherMember(t *testing.T) {
	m := start(t, testConfig(t))
	defer func() { require.NoError(t, m.Close()) }()
	conn := dial(t, m)
	raise := &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: etcdserverpb.AlarmType_NOSPACE}
	require.Len(t, alarms(t, conn, raise), 1)
	require.ErrorContains(t, put(t, conn, "k", 1), noSpace)
	throughTheLog(t, conn)
	require.Len(t, alarms(t, conn, &etcdserverpb.AlarmRequest{}), 1)
	raise.Action = etcdserverpb.AlarmRequest_DEACTIVATE
	require.Len(t, alarms(t, conn, raise), 1)
	require.NoError(t, put(t, conn, "k", 1))
}

// An alarm is disarmed under load, when there is space again. Puts that were
// refused before do not raise it again.
func TestAlarm_StaysDisarmedUnderLoad(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(t))
	defer func() { require.NoError(t, m.Close()) }()
	conn := dial(t, m)
	self := m.state.Data.Identity.MemberID
	stop := make(chan struct{})
	var writers sync.WaitGroup
	var refused atomic.Int64
	for w := range 50 {
		writers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if put(t, conn, fmt.Sprint("k", w), 1) != nil {
					refused.Add(1)
				}
			}
		})
	}
	defer writers.Wait()
	defer close(stop)
	again := 0
	for range 20 {
		for _, action := range []etcdserverpb.AlarmRequest_AlarmAction{etcdserverpb.AlarmRequest_ACTIVATE, etcdserverpb.AlarmRequest_DEACTIVATE} {
			alarms(t, conn, &etcdserverpb.AlarmRequest{Action: action, MemberID: self, Alarm: etcdserverpb.AlarmType_NOSPACE})
			throughTheLog(t, conn)
		}
		if len(alarms(t, conn, &etcdserverpb.AlarmRequest{})) > 0 {
			again++
		}
	}
	t.Logf("%d refused", refused.Load())
	require.Zero(t, again, "alarms of 20 that were raised again, although the member is not full")
}

// throughTheLog returns when all earlier proposals are applied. A put that raises
// an alarm proposes it before it gets its answer.
func throughTheLog(t *testing.T, conn *grpc.ClientConn) {
	t.Helper()
	none := &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_DEACTIVATE, MemberID: 99, Alarm: etcdserverpb.AlarmType_CORRUPT}
	require.Empty(t, alarms(t, conn, none))
}

// The cluster has freed the space, but one member has not applied that yet.
func TestAlarm_IsNotRaisedByALaggingMember(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	envs := environments(len(configs), defaultEnvironment())
	var cutOff atomic.Uint64
	for i, c := range configs {
		c.QuotaBytes = 1 << 20
		envs[i].sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
			return func(all []*raftpb.Message) {
				send(slices.DeleteFunc(slices.Clone(all), func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp && m.GetTo() == cutOff.Load() }))
			}
		}
	}
	members := startAllWith(t, configs, envs)
	i := leaderOf(t, members)
	lead, late := members[i], members[(i+1)%3]
	atLead, atLate := dial(t, lead), dial(t, late)
	for range 14 {
		require.NoError(t, put(t, atLate, "k", 64<<10))
	}
	cutOff.Store(late.state.Data.Identity.MemberID)
	_, err := call[etcdserverpb.CompactionResponse](t, atLead, "KV/Compact", &etcdserverpb.CompactionRequest{Revision: 15, Physical: true})
	require.NoError(t, err)
	require.ErrorContains(t, put(t, atLate, "k", 200<<10), noSpace)
	cutOff.Store(0)
	throughTheLog(t, atLate)
	throughTheLog(t, atLate)
	require.Empty(t, alarms(t, atLead, &etcdserverpb.AlarmRequest{}))

	for put(t, atLate, "k", 200<<10) == nil {
	}
	require.Equal(t, late.state.Data.Identity.MemberID, raised(t, atLead)[0].MemberID)
}
