package raft

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func hardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: new(term), Vote: new(vote), Commit: new(commit)}
}

func entry(term, index uint64, data string) *raftpb.Entry {
	return &raftpb.Entry{Term: new(term), Index: new(index), Data: []byte(data)}
}

func newNode(t *testing.T, id uint64, hs *raftpb.HardState, applied uint64, voters []uint64, entries ...*raftpb.Entry) *Node {
	t.Helper()
	n, err := New(Config{
		ID: id, ElectionTicks: 10, HeartbeatTicks: 1,
		PrevIndex: 1, PrevTerm: 1, Entries: entries, HardState: hs,
		Applied: applied, ConfState: &raftpb.ConfState{Voters: voters},
	})
	require.NoError(t, err)
	return n
}

// settle does all work of a Node. It returns the sent messages, the applied entries and the
// answered reads. Each apply task is returned with changes.
func settle(t *testing.T, n *Node, changes ...*raftpb.ConfChange) (sent []*raftpb.Message, applied []string, reads []Read) {
	t.Helper()
	for {
		out := n.Ready()
		sent = append(sent, out.Send...)
		reads = append(reads, out.Reads...)
		for _, a := range out.Appends {
			require.NoError(t, n.Appended(a))
		}
		for _, a := range out.Applies {
			for _, e := range a.Entries {
				if len(e.GetData()) > 0 {
					applied = append(applied, string(e.GetData()))
				}
			}
			_, err := n.Applied(a, changes)
			require.NoError(t, err)
		}
		if len(out.Send)+len(out.Appends)+len(out.Applies)+len(out.Reads) == 0 {
			return sent, applied, reads
		}
	}
}

func vote(from, to, term uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), From: new(from), To: new(to), Term: new(term)}
}

// A leader was elected by two other votes, and its own vote is not on disk. It sends nothing of
// its new term.
func TestTerm_IsSyncedBeforeMessagesAreSent(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, n.Campaign())
	out := n.Ready()
	require.Empty(t, out.Send, "vote requests wait for the vote to be durable")
	require.NoError(t, n.raw.Step(vote(2, 1, 2)))
	require.NoError(t, n.raw.Step(vote(3, 1, 2)))
	require.True(t, n.Status().IsLeader)
	second := n.Ready()
	require.Empty(t, second.Send, "appends wait too")
	require.NotEmpty(t, out.Appends)

	for _, a := range out.Appends { // the sync that all of this waited for
		require.NoError(t, n.Appended(a))
	}
	sent := n.Ready().Send
	require.NotEmpty(t, sent)
	kinds := map[raftpb.MessageType]int{}
	for _, m := range sent {
		require.Equal(t, uint64(2), m.GetTerm())
		kinds[m.GetType()]++
	}
	require.Equal(t, 2, kinds[raftpb.MsgVote])
	require.Equal(t, 2, kinds[raftpb.MsgApp])
}

func TestTerm_ASyncReleasesNoMessageOfALaterTerm(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(heartbeatFrom(2, 4, 0)))
	first := n.Ready().Appends[0]
	require.NoError(t, n.Step(heartbeatFrom(3, 5, 0)))
	require.Empty(t, n.Ready().Send)
	require.NoError(t, n.Appended(first))
	sent := n.Ready().Send
	require.Len(t, sent, 1)
	require.EqualValues(t, 4, sent[0].GetTerm())
}

// The disk hangs in the sync of a new term. The leader of that term sends a heartbeat for each read barrier.
func TestTerm_AHungSyncHoldsOnlyTheNewestMessages(t *testing.T) {
	n := follower(t)
	const barriers = 10_000
	var appends []*Append
	for i := range uint64(barriers) {
		heartbeat := heartbeatFrom(2, 4, 0)
		heartbeat.Context = binary.LittleEndian.AppendUint64(nil, i+1)
		require.NoError(t, n.Step(heartbeat))
		out := n.Ready()
		require.Empty(t, out.Send)
		appends = append(appends, out.Appends...)
	}
	require.Len(t, appends, 1)
	require.NoError(t, n.Appended(appends[0]))
	sent := n.Ready().Send
	require.Equal(t, maxHeld, len(sent))
	require.EqualValues(t, barriers, binary.LittleEndian.Uint64(sent[maxHeld-1].GetContext()))
}

func TestVote_InAKnownTermIsSynced(t *testing.T) {
	n := follower(t)
	require.NoError(t, n.Step(&raftpb.Message{Type: raftpb.MsgVote.Enum(), From: proto.Uint64(2), Term: proto.Uint64(3), Index: proto.Uint64(5), LogTerm: proto.Uint64(3)}))
	out := n.Ready()
	require.Empty(t, out.Send)
	require.EqualValues(t, 2, out.Appends[0].HardState.GetVote())
	require.True(t, out.Appends[0].MustSync)
}

func TestLeader_StepsDownWithoutAQuorum(t *testing.T) {
	n := leaderOf(t, 1, 2, 3)
	for range 20 { // two election timeouts
		n.Tick()
	}
	require.False(t, n.Status().IsLeader)
}

// The state of an offered snapshot may be ahead of the applied index that the Node knows.
func TestCompact_KeepsUnappliedEntries(t *testing.T) {
	n := follower(t)
	n.Offer(&raftpb.SnapshotMetadata{Index: proto.Uint64(5)})
	n.Compact(5)
	require.EqualValues(t, 5, n.First())
}

// A leader's own removal is applied while it writes an append. It acknowledges the append like
// any other.
func TestRemoval_OfALeaderThatWrites(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, n.Campaign())
	for _, a := range n.Ready().Appends {
		require.NoError(t, n.Appended(a))
	}
	require.NoError(t, n.raw.Step(vote(2, 1, 2)))
	require.True(t, n.Status().IsLeader)
	pending := n.Ready().Appends
	require.NotEmpty(t, pending)
	n.raw.ApplyConfChange(&raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: proto.Uint64(1)})
	for _, a := range pending {
		require.NoError(t, n.Appended(a))
	}
	require.False(t, n.Status().IsLeader)
}

func TestPreVote_NeedsNoSync(t *testing.T) {
	n, err := New(Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, PreVote: true, PrevIndex: 1, PrevTerm: 1,
		HardState: hardState(1, 0, 1), Applied: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}})
	require.NoError(t, err)
	require.NoError(t, n.Campaign())
	sent := n.Ready().Send
	require.Len(t, sent, 2)
	require.Equal(t, raftpb.MsgPreVote, sent[0].GetType())
}

// A sole voter's read barrier is answered by the library with an old commit index until an
// entry of the new term is applied. ReadIndex fails until then.
func TestReadIndex_NeedsAnEntryOfTheLeadersTerm(t *testing.T) {
	n := newNode(t, 1, hardState(1, 1, 2), 1, []uint64{1}, entry(1, 2, ""), entry(1, 3, "acknowledged"))
	require.True(t, n.IsSoleVoter())
	require.NoError(t, n.Campaign())
	out := n.Ready()
	for _, a := range out.Appends {
		require.NoError(t, n.Appended(a))
	}
	require.True(t, n.Status().IsLeader)
	require.False(t, n.CanReadLocally())
	require.False(t, n.ReadIndex(7), "entry 3 is acknowledged and not yet committed here")

	for _, a := range out.Applies {
		_, err := n.Applied(a, nil)
		require.NoError(t, err)
	}
	_, applied, _ := settle(t, n)
	require.Equal(t, []string{"acknowledged"}, applied)
	require.True(t, n.CanReadLocally())
	require.True(t, n.ReadIndex(8))
	_, _, reads := settle(t, n)
	require.Equal(t, []Read{{ID: 8, Index: n.Status().Commit}}, reads)
	require.GreaterOrEqual(t, reads[0].Index, uint64(3))
}

// A follower asks a new leader for a barrier before the leader's first entry is committed. It
// gets the answer after the commit, and need not ask again.
func TestReadIndex_OfAFollowerWaitsForANewLeader(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, n.Campaign())
	settle(t, n)
	require.NoError(t, n.Step(vote(2, 1, 2)))
	settle(t, n)
	require.NoError(t, n.Step(&raftpb.Message{Type: raftpb.MsgReadIndex.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Entries: []*raftpb.Entry{{Data: []byte("barrier7")}}}))
	settle(t, n)
	require.NoError(t, n.Step(acknowledgement(2, 2, 2)))
	sent, _, _ := settle(t, n)
	for _, m := range sent {
		if m.GetType() == raftpb.MsgHeartbeat && m.GetTo() == 3 {
			require.NoError(t, n.Step(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(3), To: proto.Uint64(1), Term: proto.Uint64(2), Context: m.GetContext()}))
		}
	}
	sent, _, _ = settle(t, n)
	var answers []uint64
	for _, m := range sent {
		if m.GetType() == raftpb.MsgReadIndexResp {
			answers = append(answers, m.GetIndex())
		}
	}
	require.Equal(t, []uint64{2}, answers)
}

// A HardState that only changes Commit is not synced, so a store can be ahead of the one on
// disk. The library alone would panic.
func TestNew_StoreAheadOfTheHardState(t *testing.T) {
	n := newNode(t, 1, hardState(1, 1, 2), 3, []uint64{1}, entry(1, 2, ""), entry(1, 3, "x"))
	require.Equal(t, uint64(3), n.Status().Commit)
}

func TestNew_RefusesALostLog(t *testing.T) {
	_, err := New(Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, HardState: hardState(1, 1, 9), Entries: []*raftpb.Entry{entry(1, 1, "x")}})
	require.ErrorContains(t, err, "commit index 9 is above the last entry 1")
	_, err = New(Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, PrevIndex: 5, PrevTerm: 1, Applied: 3})
	require.ErrorContains(t, err, "applied index 3 is below the log")
}

func TestHeartbeat_AboveTheLogStopsTheMember(t *testing.T) {
	require.ErrorIs(t, follower(t).Step(heartbeatFrom(2, 5, 6)), ErrLogLost)
}

// Bootstrap entries are in the log and committed. Applying them makes the configuration.
func TestBootstrap_EntriesMakeTheConfiguration(t *testing.T) {
	change := &raftpb.ConfChange{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: proto.Uint64(1)}
	data, err := proto.Marshal(change)
	require.NoError(t, err)
	e := entry(1, 1, string(data))
	e.Type = raftpb.EntryConfChange.Enum()
	n, err := New(Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, HardState: hardState(1, 0, 1), Entries: []*raftpb.Entry{e}})
	require.NoError(t, err)
	require.False(t, n.IsSoleVoter())
	out := n.Ready()
	require.Len(t, out.Applies, 1)
	conf, err := n.Applied(out.Applies[0], []*raftpb.ConfChange{change})
	require.NoError(t, err)
	require.Equal(t, []uint64{1}, conf.GetVoters())
	require.True(t, n.IsSoleVoter())
	require.NoError(t, n.Campaign())
	settle(t, n)
	require.True(t, n.CanReadLocally())
	require.Equal(t, uint64(2), n.Status().Term)
	require.Equal(t, uint64(2), n.Status().Commit)
}

func TestProposals_AreAppliedInOrder(t *testing.T) {
	n := newNode(t, 1, hardState(1, 1, 1), 1, []uint64{1})
	require.ErrorIs(t, n.Propose([]*raftpb.Entry{{Data: []byte("early")}}), ErrDropped)
	require.NoError(t, n.Campaign())
	settle(t, n)
	var want []string
	for i := range 10 {
		var batch []*raftpb.Entry
		for j := range 3 {
			s := fmt.Sprint(i, ".", j)
			want = append(want, s)
			batch = append(batch, &raftpb.Entry{Data: []byte(s)})
		}
		require.NoError(t, n.Propose(batch))
	}
	_, got, _ := settle(t, n)
	require.Equal(t, want, got)
}

func TestLog_KeepsReturnedEntries(t *testing.T) {
	l := newLog(0, 0, nil)
	l.append([]*raftpb.Entry{entry(1, 1, "a"), entry(1, 2, "b"), entry(1, 3, "c")})
	held, err := l.Entries(1, 4, 1<<20)
	require.NoError(t, err)
	l.append([]*raftpb.Entry{entry(2, 2, "B")})
	require.Equal(t, "b", string(held[1].GetData()))
	require.Equal(t, uint64(2), l.last())
	l.append([]*raftpb.Entry{entry(2, 3, "C"), entry(2, 4, "D")})
	require.Equal(t, "c", string(held[2].GetData()))

	l.compact(2)
	_, err = l.Entries(2, 3, 1)
	require.Error(t, err)
	term, err := l.Term(2)
	require.NoError(t, err)
	require.Equal(t, uint64(2), term, "the term before the first entry stays known")
	got, err := l.Entries(3, 5, 1)
	require.NoError(t, err)
	require.Len(t, got, 1, "at least one entry, however large")
	require.Equal(t, 2*int64(entryOverhead)+2, l.sum(4)-l.sum(2))
}

// A member without a leader reports the end of its log, which may be after its commit index.
func TestStatus_HasTheEndOfTheLogWithoutALeader(t *testing.T) {
	n := newNode(t, 1, hardState(4, 0, 2), 1, []uint64{1, 2, 3}, entry(1, 2, "a"), entry(3, 3, "b"), entry(3, 4, "c"))
	s := n.Status()
	require.Equal(t, []uint64{4, 2, 3, 4}, []uint64{s.Term, s.Commit, s.LastTerm, s.LastIndex})
	require.NoError(t, n.Step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(4), Commit: proto.Uint64(2)}))
	s = n.Status()
	require.Equal(t, []uint64{2, 0, 0}, []uint64{s.Leader, s.LastTerm, s.LastIndex})

	n = newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	s = n.Status()
	require.Equal(t, []uint64{1, 1}, []uint64{s.LastTerm, s.LastIndex}, "the log begins anew behind a snapshot")
}
