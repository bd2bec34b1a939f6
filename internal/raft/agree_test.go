package raft

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func appendFrom(from, term, prev, prevTerm, commit uint64, entries ...*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(from), To: proto.Uint64(1), Term: new(term),
		Index: new(prev), LogTerm: new(prevTerm), Commit: new(commit), Entries: entries,
	}
}

func heartbeatFrom(from, term, commit uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(from), To: proto.Uint64(1), Term: new(term), Commit: new(commit)}
}

// responses returns the answers to appends among messages.
func responses(sent []*raftpb.Message) (out []*raftpb.Message) {
	for _, m := range sent {
		if m.GetType() == raftpb.MsgAppResp {
			out = append(out, m)
		}
	}
	return out
}

// follower has entries 2 to 5 of term 3, and has committed 2 to 4.
func follower(t *testing.T) *Node {
	return newNode(t, 1, hardState(3, 0, 4), 4, []uint64{1, 2, 3}, entry(3, 2, ""), entry(3, 3, "a"), entry(3, 4, "b"), entry(3, 5, "c"))
}

func TestNode_StopsIfItsLeaderLacksCommittedEntries(t *testing.T) {
	for name, m := range map[string]*raftpb.Message{
		"another term":                   appendFrom(2, 5, 2, 3, 1, entry(4, 3, "x")),
		"another term before the append": appendFrom(2, 5, 3, 2, 1),
		"a later term, compacted here":   appendFrom(2, 5, 2, 4, 1),
		"the same term, other data":      appendFrom(2, 5, 2, 3, 1, entry(3, 3, "x")),
		"other data above the commit":    appendFrom(2, 5, 4, 3, 1, entry(3, 5, "x")),
		"another kind of entry":          appendFrom(2, 5, 2, 3, 1, &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Term: proto.Uint64(3), Index: proto.Uint64(3), Data: []byte("a")}),
		"a snapshot of another term":     {Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(2), Term: proto.Uint64(5), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: proto.Uint64(3), Term: proto.Uint64(4)}}},
		"a snapshot of an older term":    {Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(2), Term: proto.Uint64(5), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: proto.Uint64(9), Term: proto.Uint64(2)}}},
	} {
		t.Run(name, func(t *testing.T) {
			n := follower(t)
			require.ErrorIs(t, n.Step(m), ErrDiverged)
			sent, _, _ := settle(t, n)
			require.Empty(t, sent)
		})
	}
}

func TestNode_StopsIfItsLeaderReplacesTheLastCommittedEntry(t *testing.T) {
	unapplied := newNode(t, 1, hardState(3, 0, 5), 1, []uint64{1, 2, 3}, history("a", 5, 1)...)
	require.ErrorIs(t, unapplied.Step(appendFrom(2, 5, 4, 3, 1, entry(4, 5, "x"))), ErrDiverged, "committed before the start")

	n := follower(t)
	require.NoError(t, n.Step(heartbeatFrom(2, 3, 5)))
	settle(t, n)
	require.ErrorIs(t, n.Step(appendFrom(2, 5, 4, 3, 1, entry(4, 5, "x"))), ErrDiverged, "committed since the start")
}

// Entries above the commit index are replaced, as usual.
func TestNode_ReplacesEntriesThatAreNotCommitted(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(appendFrom(2, 5, 2, 3, 1, entry(3, 3, "a"), entry(3, 4, "b"), entry(4, 5, "x"))))
	sent, _, _ := settle(t, n)
	require.Len(t, responses(sent), 1)
	require.False(t, responses(sent)[0].GetReject())
	require.Equal(t, uint64(5), responses(sent)[0].GetIndex())
	require.True(t, n.Status().Agrees)
}

func TestNode_StopsIfATermHasTwoLeaders(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 0)))
	require.NoError(t, n.Step(heartbeatFrom(3, 4, 0)), "the leader of an earlier term is ignored")
	require.ErrorIs(t, n.Step(heartbeatFrom(3, 5, 0)), ErrDiverged)

	n = follower(t)
	require.NoError(t, n.Campaign())
	settle(t, n)
	require.NoError(t, n.Step(vote(2, 1, 4)))
	require.True(t, n.Status().IsLeader)
	require.ErrorIs(t, n.Step(heartbeatFrom(3, 4, 0)), ErrDiverged)
}

// A leader whose log ends behind the commit index would count the answer for entries that
// the follower does not have.
func TestNode_AcknowledgesNoMoreThanAnAppendHas(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(appendFrom(2, 5, 1, 1, 1, entry(3, 2, ""), entry(3, 3, "a"))))
	sent, _, _ := settle(t, n)
	require.Len(t, responses(sent), 1)
	require.Equal(t, uint64(3), responses(sent)[0].GetIndex())
	require.Equal(t, uint64(2), n.Status().Leader)
	require.False(t, n.Status().Agrees, "the leader has not shown the last entry that is committed here")

	require.NoError(t, n.Step(appendFrom(2, 5, 3, 3, 5, entry(3, 4, "b"), entry(3, 5, "c"), entry(5, 6, "d"))))
	sent, applied, _ := settle(t, n)
	require.Equal(t, uint64(6), responses(sent)[0].GetIndex())
	require.Equal(t, []string{"c"}, applied)
	require.True(t, n.Status().Agrees)
}

// An append after the end of the log does not show whether the entries before it match.
func TestNode_AsksANewLeaderForItsLastEntry(t *testing.T) {
	n := follower(t)
	for range maxAsked {
		require.NoError(t, n.Step(appendFrom(2, 5, 5, 3, 4, entry(5, 6, ""))))
		sent, _, _ := settle(t, n)
		require.Len(t, responses(sent), 1)
		refusal := responses(sent)[0]
		require.True(t, refusal.GetReject())
		require.Equal(t, []uint64{5, 4, 3, 5}, []uint64{refusal.GetIndex(), refusal.GetRejectHint(), refusal.GetLogTerm(), refusal.GetTerm()})
		require.False(t, n.Status().Agrees)
		n.Tick()
	}
	// This member answered the leader before it restarted.
	require.NoError(t, n.Step(appendFrom(2, 5, 5, 3, 4, entry(5, 6, ""))))
	sent, _, _ := settle(t, n)
	require.Equal(t, uint64(6), responses(sent)[0].GetIndex())
	require.True(t, n.Status().Agrees)
}

// If such a leader has just installed a snapshot, it answers each request with a snapshot, and commits nothing meanwhile.
func TestNode_AsksNoLeaderThatLacksAProof(t *testing.T) {
	for leader, asked := range map[uint64]bool{2: false, 3: true} {
		n := follower(t)
		n.lacksProof = func(id uint64) bool { return id == 2 }
		require.NoError(t, n.Step(appendFrom(leader, 5, 5, 3, 4, entry(5, 6, ""))))
		sent, _, _ := settle(t, n)
		require.Equal(t, asked, responses(sent)[0].GetReject())
		require.Equal(t, !asked, n.Status().Agrees)
	}
}

// A leader may have deleted the requested entry, even if the follower has all of its log.
func TestNode_SendsNoSnapshotForAnEntryThatItIsAskedFor(t *testing.T) {
	n, err := New(Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, PrevIndex: 5, PrevTerm: 3, HardState: hardState(3, 0, 5), Applied: 5, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}})
	require.NoError(t, err)
	require.NoError(t, n.Campaign())
	settle(t, n)
	require.NoError(t, n.Step(vote(2, 1, 4)))
	sent, _, _ := settle(t, n)
	f := newNode(t, 2, hardState(3, 0, 5), 5, []uint64{1, 2, 3}, entry(3, 2, ""), entry(3, 3, "a"), entry(3, 4, "b"), entry(3, 5, "c"))
	nodes := map[uint64]*Node{1: n, 2: f}
	for range 30 {
		n.Tick()
		f.Tick()
		next, _, _ := settle(t, n)
		for _, m := range sent {
			require.NotEqual(t, raftpb.MsgSnap, m.GetType())
			if to := nodes[m.GetTo()]; to != nil {
				require.NoError(t, to.Step(m))
				out, _, _ := settle(t, to)
				next = append(next, out...)
			}
		}
		sent = next
	}
	require.False(t, n.SnapshotWanted())
	require.Equal(t, uint64(6), n.Progress()[1].Match)
	require.True(t, f.Status().Agrees)
}

// A restored cluster has used term 3 again. After the last entry is replaced, the entry before
// it is compared, too.
func TestNode_AsksForTheEntryBeforeTheOnesThatAreReplaced(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(appendFrom(2, 5, 6, 4, 6)))
	sent, _, _ := settle(t, n)
	require.Equal(t, uint64(4), responses(sent)[0].GetRejectHint())
	require.NoError(t, n.Step(appendFrom(2, 5, 4, 3, 6, entry(4, 5, "x"), entry(4, 6, "y"))))
	sent, _, _ = settle(t, n)
	require.True(t, responses(sent)[0].GetReject())
	require.Equal(t, uint64(3), responses(sent)[0].GetRejectHint())
	require.ErrorIs(t, n.Step(appendFrom(2, 5, 3, 3, 6, entry(3, 4, "other"), entry(4, 5, "x"), entry(4, 6, "y"))), ErrDiverged)
}

func TestNode_HoldsReadsUntilTheLeaderAgrees(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 0)))
	require.True(t, n.ReadIndex(7))
	answer := &raftpb.Message{Type: raftpb.MsgReadIndexResp.Enum(), From: proto.Uint64(2), Term: proto.Uint64(5), Index: proto.Uint64(4),
		Entries: []*raftpb.Entry{{Data: []byte{0, 0, 0, 0, 0, 0, 0, 7}}}}
	require.NoError(t, n.Step(answer))
	_, _, reads := settle(t, n)
	require.Empty(t, reads)
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 4)))
	_, _, reads = settle(t, n)
	require.Equal(t, []Read{{ID: 7, Index: 4}}, reads)
}

// A member of an earlier version answers with its own commit index.
func TestNode_DoesNotCountAnAnswerAboveItsLastEntry(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Campaign())
	settle(t, n)
	require.NoError(t, n.Step(vote(2, 1, 4)))
	settle(t, n) // an empty entry 6
	answer := func(index uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(2), Term: proto.Uint64(4), Index: new(index)}
	}
	require.NoError(t, n.Step(answer(9)))
	settle(t, n)
	require.Equal(t, uint64(4), n.Status().Commit)
	require.Zero(t, n.Progress()[1].Match)
	require.NoError(t, n.Step(answer(6)))
	settle(t, n)
	require.Equal(t, uint64(6), n.Status().Commit)
}

func TestNode_HasNoVoteForACandidateWithoutCommittedEntries(t *testing.T) {
	ask := func(index, term uint64) []*raftpb.Message {
		n := follower(t)
		require.NoError(t, n.Step(&raftpb.Message{Type: raftpb.MsgVote.Enum(), From: proto.Uint64(2), Term: proto.Uint64(9), Index: new(index), LogTerm: new(term)}))
		sent, _, _ := settle(t, n)
		return sent
	}
	require.Empty(t, ask(3, 4))
	require.False(t, ask(4, 4)[0].GetReject())
	require.True(t, ask(3, 3)[0].GetReject(), "the library refuses this one itself")
}

// An append is repeated before its entries are applied. It gets no answer, because the leader
// would repeat it again.
func TestNode_KeepsSilentAboutEntriesThatComeAgain(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 4)))
	require.NoError(t, n.Step(appendFrom(2, 5, 5, 3, 7, entry(5, 6, "d"), entry(5, 7, "e"))))
	for range 3 {
		require.NoError(t, n.Step(appendFrom(2, 5, 6, 5, 7, entry(5, 7, "e"))))
	}
	sent, _, _ := settle(t, n)
	answered := 0
	for _, m := range sent {
		if m.GetType() == raftpb.MsgHeartbeatResp {
			answered++
		}
	}
	require.Equal(t, 1, answered, "only the heartbeat is answered")
	require.Len(t, responses(sent), 1)
}

// The leader repeats its first append for each read barrier, until the follower's request arrives.
func TestNode_ComparesLogsAfterManyRepeatedAppends(t *testing.T) {
	n := follower(t)
	for range 100 {
		require.NoError(t, n.Step(appendFrom(2, 5, 5, 3, 4, entry(5, 6, ""))))
	}
	sent, _, _ := settle(t, n)
	require.False(t, n.Status().Agrees)
	require.Len(t, responses(sent), 1)
	require.True(t, responses(sent)[0].GetReject())
	require.ErrorIs(t, n.Step(appendFrom(2, 5, 4, 3, 4, entry(3, 5, "other"), entry(5, 6, ""))), ErrDiverged)
}

func TestNode_AcceptsTheFirstAppendWithASharedEntry(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(appendFrom(2, 5, 4, 3, 4, entry(3, 5, "c"), entry(5, 6, ""))))
	sent, _, _ := settle(t, n)
	require.False(t, responses(sent)[0].GetReject())
	require.True(t, n.Status().Agrees)
}

// The number of round trips after an election depends neither on the size nor on the number of entries.
func TestNode_FollowsANewLeaderAfterFewMessages(t *testing.T) {
	log := func(size int, tailTerm uint64) (entries []*raftpb.Entry) {
		for i := uint64(2); i <= 200; i++ {
			term := uint64(1)
			if i > 100 {
				term = tailTerm
			}
			entries = append(entries, entry(term, i, fmt.Sprintf("%d %*d", term, size, i)))
		}
		return entries
	}
	for _, size := range []int{10, leastRepeatBytes} {
		for name, term := range map[string]uint64{"an older tail": 1, "the same tail": 2, "a newer tail": 3} {
			t.Run(fmt.Sprintf("%s, %d bytes", name, size), func(t *testing.T) {
				leader := newNode(t, 1, hardState(3, 0, 100), 100, []uint64{1, 2, 3}, log(size, 2)...)
				follower := newNode(t, 2, hardState(3, 0, 100), 100, []uint64{1, 2, 3}, log(size, term)...)
				require.NoError(t, meet(t, leader, follower))
				require.Equal(t, uint64(201), follower.Status().Applied)
			})
		}
	}
}

// The leader has replaced entry 5 and got an acknowledgement. Then the follower was restored from an old copy.
func TestNode_CommitsNoUncomparedEntryForAHeartbeat(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 5)))
	_, applied, _ := settle(t, n)
	require.Empty(t, applied)
	require.False(t, n.Status().Agrees)
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 4)))
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 5)))
	require.EqualValues(t, 4, n.Status().Commit)

	n = follower(t)
	require.NoError(t, n.Step(heartbeatFrom(2, 3, 5)))
	_, applied, _ = settle(t, n)
	require.Equal(t, []string{"c"}, applied, "the entry is from this leader")
	require.True(t, n.Status().Agrees)
}

func TestNode_CommitsNoUncomparedEntryForASnapshot(t *testing.T) {
	n := follower(t)
	snapshot := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(5),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: proto.Uint64(5), Term: proto.Uint64(3), ConfState: n.conf}}}
	require.NoError(t, n.Step(snapshot))
	require.NoError(t, n.Step(appendFrom(2, 5, 5, 3, 5, entry(5, 6, ""))))
	sent, applied, _ := settle(t, n)
	require.Empty(t, applied)
	require.True(t, responses(sent)[0].GetReject())

	require.NoError(t, n.Step(snapshot))
	_, applied, _ = settle(t, n)
	require.Equal(t, []string{"c"}, applied, "a leader without a proof can only answer with another snapshot")
}
