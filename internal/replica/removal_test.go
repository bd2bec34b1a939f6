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

// byHand has the tasks for other goroutines. The test does them.
type byHand struct {
	inPlace
	appends []*raft.Append
	applies []*raft.Apply
}

func (s *byHand) Append(tasks []*raft.Append) { s.appends = append(s.appends, tasks...) }
func (s *byHand) Apply(task *raft.Apply)      { s.applies = append(s.applies, task) }

// shrinking is the State of a cluster of two that loses its second member.
type shrinking struct {
	broken
	removed bool
}

func (s *shrinking) Apply(entries []*raftpb.Entry, _ func(uint64) bool, _ func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	for _, e := range entries {
		if e.GetType() == raftpb.EntryConfChange {
			s.removed = true
			change := &raftpb.ConfChange{}
			return []*raftpb.ConfChange{change}, &raftpb.ConfState{Voters: []uint64{1}}, proto.Unmarshal(e.GetData(), change)
		}
	}
	return nil, nil, nil
}

// The second of two members is removed. When the client has the answer, the removed member may be
// gone for ever, and no other member knows of the commit. So the commit is on disk before the
// removal is applied.
func TestRemoval_IsAppliedWhenItsCommitIsOnDisk(t *testing.T) {
	log, err := wal.Create(wal.Options{FS: vfs.NewMem(), Dir: "log", ClusterID: 1, MemberID: 1}, wal.Position{}, nil)
	require.NoError(t, err)
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 1000, HeartbeatTicks: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}}})
	require.NoError(t, err)
	require.NoError(t, node.Campaign())
	state, stages := &shrinking{}, &byHand{}
	core := NewCore(Config{
		Node: node, Log: log, State: state, OnAnswered: func() {}, Now: func() time.Duration { return 0 },
		Send: func([]*raftpb.Message) {}, RequestTicks: 70, RetryTicks: 5,
	}, stages)
	fromTwo := func(kind raftpb.MessageType, index uint64) {
		t.Helper()
		core.WriteLog(stages.appends) // the leader has the entries on disk first
		stages.appends = nil
		require.NoError(t, core.Receive(&raftpb.Message{Type: kind.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(1), Index: new(index)}))
		require.NoError(t, core.Turn())
	}
	require.NoError(t, core.Turn())
	fromTwo(raftpb.MsgVoteResp, 0)
	fromTwo(raftpb.MsgAppResp, 1)
	require.True(t, core.Status().Established)

	data, err := proto.Marshal(&raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: proto.Uint64(2)})
	require.NoError(t, err)
	require.NoError(t, core.ProposeChange(7, data, nil, make(answered, 1)))
	require.NoError(t, core.Turn())
	fromTwo(raftpb.MsgAppResp, 2)
	require.EqualValues(t, 2, core.Status().Commit)
	require.Len(t, stages.appends, 1)
	require.EqualValues(t, 2, stages.appends[0].HardState.GetCommit())
	core.Tick()
	require.NoError(t, core.Turn())
	require.False(t, state.removed)
	require.Empty(t, stages.applies)

	core.WriteLog(stages.appends)
	require.NoError(t, core.Turn())
	require.Len(t, stages.applies, 1)
	core.ApplyEntries(stages.applies[0])
	require.NoError(t, core.Turn())
	require.True(t, state.removed)
	require.True(t, core.Status().CanReadLocally)
}

func TestConfChange_EndsTheMemberIfStateAndRaftDisagree(t *testing.T) {
	core, _ := follower(t, nil)
	core.c.State = &shrinking{} // it loses member 2
	data, err := proto.Marshal(&raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: proto.Uint64(3)})
	require.NoError(t, err)
	change := entryOf(1, 1, data)
	change.Type = raftpb.EntryConfChange.Enum()
	require.NoError(t, core.Receive(&raftpb.Message{Type: raftpb.MsgApp.Enum(), From: proto.Uint64(2), Term: proto.Uint64(1), Commit: proto.Uint64(1), Entries: []*raftpb.Entry{change}}))
	require.ErrorContains(t, core.Turn(), "raft has the configuration")
}
