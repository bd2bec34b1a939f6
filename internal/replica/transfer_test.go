package replica

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

func withLearner() *raftpb.ConfState {
	return &raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}
}

// copying is the State of a leader that makes copies.
type copying struct {
	idle
	discarded []uint64
}

func (*copying) Checkpoint() (*raftpb.SnapshotMetadata, error) {
	return &raftpb.SnapshotMetadata{Index: proto.Uint64(6), Term: proto.Uint64(4), ConfState: withLearner()}, nil
}
func (s *copying) Discard(index uint64) { s.discarded = append(s.discarded, index) }

// atOnce makes a copy, or writes the log, when that is requested.
type atOnce struct {
	inPlace
	core *Core
}

func (s *atOnce) Checkpoint()                 { s.core.MakeCheckpoint() }
func (s *atOnce) Append(tasks []*raft.Append) { s.core.WriteLog(tasks) }

// sendingSnapshot returns a leader with a snapshot on its way to member 3, and a function that passes a message to it.
func sendingSnapshot(t *testing.T, electionTicks int) (*Core, *copying, func(*raftpb.Message)) {
	t.Helper()
	start := wal.Position{Index: 5, Term: 3}
	hard := &raftpb.HardState{Term: proto.Uint64(3), Commit: proto.Uint64(5)}
	log, err := wal.Create(wal.Options{FS: vfs.NewMem(), Dir: "log", ClusterID: 1, MemberID: 1}, start, hard)
	require.NoError(t, err)
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: electionTicks, HeartbeatTicks: 1, PrevIndex: 5, PrevTerm: 3, HardState: hard, Applied: 5, ConfState: withLearner()})
	require.NoError(t, err)
	require.NoError(t, node.Campaign())
	state, stages, snapshots := &copying{}, &atOnce{}, 0
	core := NewCore(Config{
		Node: node, Log: log, State: state, OnAnswered: func() {}, Now: func() time.Duration { return 0 }, RequestTicks: 70, RetryTicks: 5,
		Send: func(messages []*raftpb.Message) {
			for _, m := range messages {
				if m.GetType() == raftpb.MsgSnap {
					require.EqualValues(t, 3, m.GetTo())
					snapshots++
				}
			}
		},
	}, stages)
	stages.core = core
	receive := func(m *raftpb.Message) {
		t.Helper()
		m.To, m.Term = proto.Uint64(1), proto.Uint64(4)
		require.NoError(t, core.Receive(m))
		require.NoError(t, core.Turn())
	}
	require.NoError(t, core.Turn())
	receive(&raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), From: proto.Uint64(2)})
	receive(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(2), Index: proto.Uint64(6)})
	receive(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(3), Index: proto.Uint64(5), Reject: new(true)}) // its log is empty
	for range 3 {
		core.Tick()
		require.NoError(t, core.Turn())
		receive(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(3)})
	}
	require.Equal(t, 1, snapshots)
	return core, state, receive
}

// The receiver sends no raft message for several election timeouts, but the transfer goes on.
func TestSnapshots_SurviveASilentReceiver(t *testing.T) {
	core, state, receive := sendingSnapshot(t, 10)
	for range 100 {
		core.Tick()
		receive(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(2)})
	}
	require.True(t, core.Status().IsLeader)
	require.Empty(t, state.discarded)
	require.NotZero(t, core.c.Node.Pinned())
}

// The learner waits for a snapshot too.
func TestSnapshots_OnlyALongSilenceEndsTheTurnOfTheReceiver(t *testing.T) {
	const election = 20
	core, state, receive := sendingSnapshot(t, election)
	receive(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(4), Index: proto.Uint64(5), Reject: new(true)})
	ticks := 0
	for ; len(state.discarded) == 0 && ticks < 20*election; ticks++ {
		receive(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(2)})
		receive(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(4)})
		core.Tick()
		require.NoError(t, core.Turn())
	}
	require.InDelta(t, 10*election, ticks, 2)
}

// The transfer of an earlier snapshot to member 2, which is cut off, fails only now. The copy for member 3
// must stay.
func TestSnapshots_LateFailureOfAnotherTransfer(t *testing.T) {
	core, state, _ := sendingSnapshot(t, 1000)
	core.ReportSnapshot(2, false)
	require.NoError(t, core.Turn())
	require.Empty(t, state.discarded)
	core.ReportSnapshot(3, true)
	require.NoError(t, core.Turn())
	require.Equal(t, []uint64{6}, state.discarded)
}
