package replica

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
)

// The largest request is accepted by the member that receives it. The message to the other
// members is a few bytes larger, and they must accept it, together with the small messages that
// may wait there. Otherwise no later entry is committed.
func TestProposal_LargestRequestReachesAFollower(t *testing.T) {
	data := make([]byte, raft.MaxEntryBytes)
	require.NoError(t, newInbox().propose(proposal{id: 1, data: data}, 50), "the member accepts the request")
	largest := proto.Uint64(math.MaxUint64)
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: largest, To: largest, Term: largest, Index: largest, LogTerm: largest, Commit: largest, Vote: largest,
		RejectHint: largest, Reject: new(false), Context: make([]byte, 64),
		Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChangeV2.Enum(), Term: largest, Index: largest, Data: data}},
	}
	require.LessOrEqual(t, proto.Size(m), raft.LargestMessage)
	follower := &Core{inbox: newInbox()}
	for range 1000 {
		require.NoError(t, follower.Receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: largest, To: largest, Term: largest, Commit: largest}))
	}
	require.NoError(t, follower.Receive(m))
	require.ErrorIs(t, follower.Receive(m), errInboxFull, "the inbox is still limited")
}

// A connection calls Kick after each burst of calls, also if it has answered all of them itself.
func TestKick_WakesTheLoopOnlyForNewInput(t *testing.T) {
	for name, queue := range map[string]func(*Core) error{
		"proposal": func(r *Core) error { return r.Propose(1, []byte("x"), nil) },
		"read":     func(r *Core) error { return r.Read(nil) },
		"message":  func(r *Core) error { return r.Receive(&raftpb.Message{}) },
	} {
		r := &Core{inbox: newInbox()}
		r.Kick()
		require.Empty(t, r.inbox.wake, name)
		require.NoError(t, queue(r), name)
		r.Kick()
		require.Len(t, r.inbox.wake, 1, name)
		<-r.inbox.wake
		r.Kick()
		require.Empty(t, r.inbox.wake, name)
	}
}
