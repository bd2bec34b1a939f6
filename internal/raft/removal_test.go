package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A new leader commits the removal of a member before that member has answered it, so raft has sent
// it nothing. The last message has all entries that the member lacks.
func TestRemoval_ReachesTheRemovedMember(t *testing.T) {
	leader := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, leader.Campaign())
	settle(t, leader)
	require.NoError(t, leader.raw.Step(vote(2, 1, 2)))
	settle(t, leader)
	ack := func(index uint64) {
		require.NoError(t, leader.Step(&raftpb.Message{
			Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(2), Index: new(index),
		}))
	}
	ack(2)
	settle(t, leader)
	change := &raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: proto.Uint64(3), Context: []byte("x")}
	data, err := proto.Marshal(change)
	require.NoError(t, err)
	require.NoError(t, leader.ProposeChange(data))
	settle(t, leader)
	ack(3)
	var sent []*raftpb.Message
	for out := leader.Ready(); len(out.Send)+len(out.Appends)+len(out.Applies) > 0; out = leader.Ready() {
		sent = append(sent, out.Send...)
		for _, a := range out.Appends {
			require.NoError(t, leader.Appended(a))
		}
		for _, a := range out.Applies {
			conf, err := leader.Applied(a, []*raftpb.ConfChange{change})
			require.NoError(t, err)
			require.Equal(t, []uint64{1, 2}, conf.GetVoters())
		}
	}
	for _, m := range sent {
		require.NotEqual(t, uint64(3), m.GetTo(), "raft itself waits for an answer")
	}
	words := leader.RemovalMessages()
	require.Len(t, words, 1)
	require.Equal(t, uint64(3), words[0].GetTo())
	require.Empty(t, leader.RemovalMessages(), "it is said once")

	gone := newNode(t, 3, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, gone.Step(words[0]))
	settle(t, gone)
	require.EqualValues(t, 3, gone.Status().Applied)
}

// A leader that has applied nothing of its own term would replace a configuration change by an
// empty entry, and the sender would get no answer. So a follower holds the change until then.
func TestConfChange_WaitsForANewLeadersFirstEntry(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	change, err := proto.Marshal(&raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: proto.Uint64(1)})
	require.NoError(t, err)
	app := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(2),
		Index: proto.Uint64(1), LogTerm: proto.Uint64(1), Commit: proto.Uint64(1), Entries: []*raftpb.Entry{entry(2, 2, "")},
	}
	require.NoError(t, n.Step(proto.Clone(app).(*raftpb.Message)))
	settle(t, n)
	require.EqualValues(t, 2, n.Status().Leader)
	require.ErrorIs(t, n.ProposeChange(change), ErrDropped)
	app.Commit = proto.Uint64(2)
	require.NoError(t, n.Step(app))
	settle(t, n)
	require.NoError(t, n.ProposeChange(change))
	sent, _, _ := settle(t, n)
	require.Len(t, sent, 1)
	require.Equal(t, raftpb.MsgProp, sent[0].GetType())
}

// A member restarts with its own removal in the log. It does not know whether the others know of the
// commit, and they may need its vote until then.
func TestRemoval_AfterARestartTheMemberStaysForTheOthers(t *testing.T) {
	change, data := removalOf(t, 1)
	own := entry(2, 3, string(data))
	own.Type = raftpb.EntryConfChange.Enum()
	n := newNode(t, 1, hardState(2, 1, 3), 1, []uint64{1, 2}, entry(2, 2, ""), own)
	for out := n.Ready(); len(out.Applies) > 0; out = n.Ready() {
		for _, a := range out.Applies {
			_, err := n.Applied(a, []*raftpb.ConfChange{change})
			require.NoError(t, err)
		}
	}
	require.EqualValues(t, 3, n.Status().Applied)
	require.True(t, n.MustStay())
	require.False(t, n.Status().Removed)

	require.NoError(t, n.Step(&raftpb.Message{Type: raftpb.MsgVote.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(3), Index: proto.Uint64(3), LogTerm: proto.Uint64(2)}))
	sent, _, _ := settle(t, n)
	require.Len(t, sent, 2)
	require.EqualValues(t, 3, sent[0].GetCommit())
	require.Equal(t, raftpb.MsgVoteResp, sent[1].GetType())
	require.False(t, sent[1].GetReject())

	require.NoError(t, n.Step(appendFrom(2, 3, 3, 2, 3, entry(3, 4, ""))))
	settle(t, n)
	require.False(t, n.MustStay())
	require.True(t, n.Status().Removed)
}

// The leader of two members has removed itself and restarted. It has more entries than the other member,
// so it refuses its vote. The other member learns that the removal is committed, and continues
// alone.
func TestRemoval_ACandidateLearnsThatItIsCommitted(t *testing.T) {
	change, data := removalOf(t, 1)
	removal := entry(2, 3, string(data))
	removal.Type = raftpb.EntryConfChange.Enum()
	gone := newNode(t, 1, hardState(2, 1, 3), 3, []uint64{2}, entry(2, 2, ""), removal, entry(2, 4, "more"))
	left := newNode(t, 2, hardState(2, 1, 2), 2, []uint64{1, 2}, entry(2, 2, ""), removal)
	require.NoError(t, left.Campaign())
	for range 10 {
		out := left.Ready()
		for _, a := range out.Appends {
			require.NoError(t, left.Appended(a))
		}
		for _, a := range out.Applies {
			_, err := left.Applied(a, []*raftpb.ConfChange{change})
			require.NoError(t, err)
		}
		for _, m := range out.Send {
			require.NoError(t, gone.Step(m))
		}
		answers, _, _ := settle(t, gone)
		for _, m := range answers {
			require.False(t, m.GetType() == raftpb.MsgVoteResp && !m.GetReject())
			require.NoError(t, left.Step(m))
		}
	}
	require.EqualValues(t, 3, left.Status().Applied)
	require.NoError(t, left.CampaignAlone())
	settle(t, left)
	require.True(t, left.Status().IsLeader)
}

// A member that has just joined is in no configuration and has no term. The transport of the candidate
// would refuse a message of term 0.
func TestPreVote_AtAnEmptyNode(t *testing.T) {
	n, err := New(Config{ID: 2, ElectionTicks: 10, HeartbeatTicks: 1, PreVote: true})
	require.NoError(t, err)
	require.NoError(t, n.Step(&raftpb.Message{
		Type: raftpb.MsgPreVote.Enum(), From: proto.Uint64(1), To: proto.Uint64(2), Term: proto.Uint64(3), LogTerm: proto.Uint64(2), Index: proto.Uint64(5),
	}))
	sent, _, _ := settle(t, n)
	require.NotEmpty(t, sent)
	for _, m := range sent {
		require.NotZero(t, m.GetTerm(), "%v", m.GetType())
	}
}

// A removed member reports that entry 3 of term 2 is committed. The candidate must not commit another entry 3.
func TestRemoval_ACandidateCommitsOnlyTheReportedEntry(t *testing.T) {
	for name, c := range map[string]struct {
		term     uint64 // of the candidate's entry 3 on disk
		replaced bool   // an unfinished write replaces that entry
		applied  []string
	}{
		"the same entry":          {term: 2, applied: []string{"on disk"}},
		"another entry":           {term: 3},
		"an entry being replaced": {term: 2, replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1, hardState(3, 0, 2), 2, []uint64{1, 2, 3, 4, 5}, entry(2, 2, ""), entry(c.term, 3, "on disk"))
			if c.replaced {
				require.NoError(t, n.Step(appendFrom(2, 3, 2, 2, 2, entry(3, 3, "never committed"))))
			}
			require.NoError(t, n.Campaign())
			writes := n.Ready().Appends
			require.NoError(t, n.Step(&raftpb.Message{
				Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(5), To: proto.Uint64(1), Term: proto.Uint64(4),
				Commit: proto.Uint64(3), LogTerm: proto.Uint64(2),
			}))
			for _, a := range writes {
				require.NoError(t, n.Appended(a))
			}
			sent, applied, _ := settle(t, n)
			require.Equal(t, c.applied, applied)
			for _, m := range sent {
				require.NotZero(t, m.GetTo(), "%v", m.GetType())
			}
		})
	}
}

func TestRemoval_ReportsNoUncommittedEntry(t *testing.T) {
	gone := newNode(t, 1, hardState(3, 0, 3), 3, []uint64{2}, history("a", 4, 1)...)
	require.False(t, gone.IsSoleVoter())
	require.NoError(t, gone.Step(&raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: proto.Uint64(2), Term: proto.Uint64(4), Index: proto.Uint64(4), LogTerm: proto.Uint64(3)}))
	require.EqualValues(t, 3, gone.Ready().Send[0].GetCommit())
}

func TestRemoval_CountsOnlyRefusalsOfVoters(t *testing.T) {
	n, err := New(Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, ConfState: &raftpb.ConfState{Voters: []uint64{2, 3}, Learners: []uint64{4}}})
	require.NoError(t, err)
	require.True(t, n.MayLeave(2))
	require.False(t, n.MayLeave(4))
	require.False(t, n.MostRefuse([]uint64{2, 4}))
	require.True(t, n.MostRefuse([]uint64{2, 3}))
}
