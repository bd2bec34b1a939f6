package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func acknowledgement(from, term, index uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(from), To: proto.Uint64(1), Term: new(term), Index: new(index)}
}

func removalOf(t *testing.T, id uint64) (*raftpb.ConfChange, []byte) {
	t.Helper()
	change := &raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(id)}
	data, err := proto.Marshal(change)
	require.NoError(t, err)
	return change, data
}

// leaderOf returns member 1, which leads up to three voters in term 2 and has applied entry 2.
func leaderOf(t *testing.T, voters ...uint64) *Node {
	t.Helper()
	n := newNode(t, 1, hardState(1, 0, 1), 1, voters)
	require.NoError(t, n.Campaign())
	settle(t, n)
	require.NoError(t, n.Step(vote(2, 1, 2)))
	settle(t, n)
	require.NoError(t, n.Step(acknowledgement(2, 2, 2)))
	settle(t, n)
	require.True(t, n.Status().Established)
	return n
}

// The second of two members is removed while its clients write. It learns of the commit of a
// write, and answers its client, before the leader has applied the write. The leader is the only
// voter when it has applied the removal. A read there must still see the write.
func TestCanReadLocally_NotBeforeTheWritesOfARemovedMember(t *testing.T) {
	n := leaderOf(t, 1, 2)
	change, data := removalOf(t, 2)
	require.NoError(t, n.ProposeChange(data))
	require.NoError(t, n.Propose([]*raftpb.Entry{{Data: []byte("a write")}}))
	var applies []*Apply // of a slow apply stage
	var told uint64      // the highest commit index that was sent to member 2
	work := func() {
		for out := n.Ready(); len(out.Send)+len(out.Appends)+len(out.Applies) > 0; out = n.Ready() {
			for _, m := range out.Send {
				told = max(told, m.GetCommit())
			}
			for _, a := range out.Appends {
				require.NoError(t, n.Appended(a))
			}
			applies = append(applies, out.Applies...)
		}
	}
	for index := uint64(3); index <= 4; index++ {
		work()
		require.NoError(t, n.Step(acknowledgement(2, 2, index)))
	}
	work()
	require.EqualValues(t, 4, told, "member 2 may answer its client")
	require.Len(t, applies, 2)

	_, err := n.Applied(applies[0], []*raftpb.ConfChange{change})
	require.NoError(t, err)
	require.True(t, n.IsSoleVoter())
	require.False(t, n.CanReadLocally(), "entry 4 is acknowledged and not applied here")
	_, err = n.Applied(applies[1], nil)
	require.NoError(t, err)
	require.True(t, n.CanReadLocally())
}

// The second of two members is removed and stops. Then the leader loses its power, and all that
// was not synced. It must be able to continue alone.
func TestRemoval_OfTheSecondMemberSurvivesAPowerCut(t *testing.T) {
	n := leaderOf(t, 1, 2)
	change, data := removalOf(t, 2)
	require.NoError(t, n.ProposeChange(data))
	disk := Config{
		ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, PrevIndex: 1, PrevTerm: 1,
		Entries: []*raftpb.Entry{entry(2, 2, "")}, HardState: hardState(2, 1, 2), Applied: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}},
	}
	work := func(n *Node) {
		for out := n.Ready(); len(out.Send)+len(out.Appends)+len(out.Applies) > 0; out = n.Ready() {
			for _, a := range out.Appends {
				if a.MustSync {
					disk.Entries = append(disk.Entries, a.Entries...)
					if a.HardState != nil {
						disk.HardState = a.HardState
					}
				}
				require.NoError(t, n.Appended(a))
			}
			for _, a := range out.Applies {
				var changes []*raftpb.ConfChange
				for _, e := range a.Entries {
					if e.GetType() == raftpb.EntryConfChange {
						changes = append(changes, change)
					}
				}
				_, err := n.Applied(a, changes)
				require.NoError(t, err)
			}
		}
	}
	work(n)
	require.NoError(t, n.Step(acknowledgement(2, 2, 3)))
	work(n)
	require.True(t, n.IsSoleVoter())

	n, err := New(disk)
	require.NoError(t, err)
	work(n)
	require.NoError(t, n.CampaignAlone())
	work(n)
	require.True(t, n.Status().IsLeader, "%+v", n.Status())
}

// A configuration change that was never committed is replaced by the entries of another leader.
// It must not delay the next change, which would delay all other proposals of this member.
func TestConfChange_DoesNotWaitForAReplacedOne(t *testing.T) {
	_, data := removalOf(t, 3)
	lost := entry(2, 4, string(data))
	lost.Type = raftpb.EntryConfChange.Enum()
	for name, replace := range map[string]*raftpb.Message{
		"by another entry": appendFrom(3, 3, 1, 1, 2, entry(3, 2, "")),
		"by a snapshot": {Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(3), Term: proto.Uint64(3), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: proto.Uint64(3), Term: proto.Uint64(3), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}}}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
			require.NoError(t, n.Step(appendFrom(2, 2, 1, 1, 1, entry(2, 2, ""), entry(2, 3, ""), lost)))
			settle(t, n)
			require.NoError(t, n.Step(replace))
			settle(t, n)
			require.NoError(t, n.ProposeChange(data))
		})
	}
}

// A follower gets a change in the same message as the commit index of the change before it. It
// applies that one when the commit is on disk, like any other.
func TestConfChange_CommitIsSyncedBesideTheNextChange(t *testing.T) {
	_, data := removalOf(t, 3)
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, n.Step(appendFrom(2, 2, 1, 1, 1, changeAt(2, 2, data))))
	settle(t, n)
	require.NoError(t, n.Step(appendFrom(2, 2, 2, 2, 2, changeAt(2, 3, data))))
	out := n.Ready()
	require.Len(t, out.Applies, 1)
	require.Len(t, out.Appends, 1)
	require.True(t, out.Appends[0].CommitsChange)
}

// A former leader forwards a change to the next one. That one replaces the change by an empty
// entry until it has applied an entry of its own term.
func TestStepProposals_AChangeWaitsForANewLeadersFirstEntry(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	_, data := removalOf(t, 1)
	m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: proto.Uint64(3), To: proto.Uint64(1), Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum(), Data: data}}}
	require.ErrorIs(t, n.StepProposals(m), ErrDropped, "there is no leader")
	require.NoError(t, n.Step(appendFrom(2, 2, 1, 1, 1, entry(2, 2, ""))))
	settle(t, n)
	require.ErrorIs(t, n.StepProposals(m), ErrDropped)
	require.NoError(t, n.Step(heartbeatFrom(2, 2, 2)))
	settle(t, n)
	require.NoError(t, n.StepProposals(m))
	sent, _, _ := settle(t, n)
	require.Len(t, sent, 1)
	require.Equal(t, raftpb.MsgProp, sent[0].GetType())
	require.EqualValues(t, 2, sent[0].GetTo())
	require.EqualValues(t, 3, sent[0].GetFrom())
}

// Two followers forward changes to the leader at the same time. The second one waits until the first
// is applied. Otherwise its client would wait for a timeout.
func TestStepProposals_AChangeWaitsForTheOneBefore(t *testing.T) {
	n := leaderOf(t, 1, 2)
	change, data := removalOf(t, 3)
	change.NodeId = proto.Uint64(0) // the state machine refuses it
	forwarded := func() *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum(), Data: data}}}
	}
	second := forwarded()
	require.NoError(t, n.StepProposals(forwarded()))
	require.ErrorIs(t, n.StepProposals(second), ErrDropped)
	require.Equal(t, data, second.GetEntries()[0].GetData())
	settle(t, n)
	require.ErrorIs(t, n.StepProposals(second), ErrDropped)

	require.NoError(t, n.Step(acknowledgement(2, 2, 4))) // the change, and an empty entry
	for out := n.Ready(); len(out.Send)+len(out.Appends)+len(out.Applies) > 0; out = n.Ready() {
		for _, a := range out.Appends {
			require.NoError(t, n.Appended(a))
		}
		for _, a := range out.Applies {
			_, err := n.Applied(a, []*raftpb.ConfChange{change})
			require.NoError(t, err)
		}
	}
	require.NoError(t, n.StepProposals(second))
	require.Equal(t, data, second.GetEntries()[0].GetData())
}

// A leader removes itself. Member 3 does not have the removal yet. Heartbeats of the former leader
// would keep it from voting for member 2.
func TestFinalHeartbeats_OnlyForMembersWithTheRemoval(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, n.Campaign())
	settle(t, n)
	require.NoError(t, n.Step(vote(2, 1, 2)))
	settle(t, n)
	require.NoError(t, n.Step(acknowledgement(2, 2, 2)))
	settle(t, n)
	change, data := removalOf(t, 1)
	require.NoError(t, n.ProposeChange(data))
	settle(t, n)
	require.NoError(t, n.Step(acknowledgement(2, 2, 3)))
	for out := n.Ready(); len(out.Send)+len(out.Appends)+len(out.Applies) > 0; out = n.Ready() {
		for _, a := range out.Appends {
			require.NoError(t, n.Appended(a))
		}
		for _, a := range out.Applies {
			_, err := n.Applied(a, []*raftpb.ConfChange{change})
			require.NoError(t, err)
		}
	}
	require.True(t, n.MustStay())
	words := n.FinalHeartbeats()
	require.Len(t, words, 1)
	require.EqualValues(t, 2, words[0].GetTo())
	require.EqualValues(t, 3, words[0].GetCommit())
}

func TestTransferToBest_AvoidsAVoterThatHasGoneSilent(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	require.NoError(t, n.Campaign())
	settle(t, n)
	for _, m := range []*raftpb.Message{vote(2, 1, 2), acknowledgement(2, 2, 2), acknowledgement(3, 2, 2)} {
		require.NoError(t, n.Step(m))
		settle(t, n)
	}
	n.Tick()
	require.NoError(t, n.Step(acknowledgement(3, 2, 2)))
	settle(t, n)
	require.True(t, n.TransferToBest())
	sent, _, _ := settle(t, n)
	require.Len(t, sent, 1)
	require.Equal(t, raftpb.MsgTimeoutNow, sent[0].GetType())
	require.EqualValues(t, 3, sent[0].GetTo())
}

// An idle leader chose the voter with the lowest ID, even if that one was in another region.
func TestTransferToBest_PrefersTheVoterThatAcknowledgedFirst(t *testing.T) {
	for _, order := range [][]uint64{{2, 3, 2}, {3, 2, 3}} { // the third acknowledgement is a repetition
		n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
		require.NoError(t, n.Campaign())
		settle(t, n)
		require.NoError(t, n.Step(vote(2, 1, 2)))
		settle(t, n)
		for _, from := range order {
			require.NoError(t, n.Step(acknowledgement(from, 2, 2)))
			settle(t, n)
		}
		require.True(t, n.TransferToBest())
		sent, _, _ := settle(t, n)
		require.Len(t, sent, 1)
		require.Equal(t, order[0], sent[0].GetTo())
	}
}

func changeAt(term, index uint64, data []byte) *raftpb.Entry {
	e := entry(term, index, string(data))
	e.Type = raftpb.EntryConfChange.Enum()
	return e
}

// A leader removes itself in entry 3, and commits entry 4 with it. Member 2 has only entry 3.
func TestConfChange_CommitIsSentAfterItsSyncAndUpToTheMatch(t *testing.T) {
	n := leaderOf(t, 1, 2, 3)
	change, data := removalOf(t, 1)
	require.NoError(t, n.ProposeChange(data))
	require.NoError(t, n.Propose([]*raftpb.Entry{{Data: []byte("a write")}}))
	settle(t, n)
	require.NoError(t, n.Step(acknowledgement(3, 2, 4)))
	require.NoError(t, n.Step(acknowledgement(2, 2, 3)))
	commits := func(sent []*raftpb.Message) map[uint64]uint64 {
		to := map[uint64]uint64{}
		for _, m := range sent {
			to[m.GetTo()] = max(to[m.GetTo()], m.GetCommit())
		}
		return to
	}
	out := n.Ready()
	require.Equal(t, map[uint64]uint64{2: 2, 3: 2}, commits(out.Send))
	require.NoError(t, n.Appended(out.Appends[0]))
	require.Equal(t, map[uint64]uint64{2: 3, 3: 4}, commits(n.Ready().Send))
	_, err := n.Applied(out.Applies[0], []*raftpb.ConfChange{change})
	require.NoError(t, err)
	require.Equal(t, map[uint64]uint64{2: 3, 3: 4}, commits(n.FinalHeartbeats()))
}

func TestConfChange_CommitIsSyncedAfterARestart(t *testing.T) {
	_, data := removalOf(t, 3)
	n := newNode(t, 1, hardState(2, 0, 1), 1, []uint64{1, 2, 3}, changeAt(2, 2, data))
	require.NoError(t, n.Step(heartbeatFrom(2, 2, 2)))
	require.True(t, n.Ready().Appends[0].MustSync)
}

// A snapshot arrives while an older change is being applied. The snapshot makes this member a learner.
func TestConfChange_DoesNotAlterTheConfigurationOfASnapshot(t *testing.T) {
	change, data := removalOf(t, 3)
	n := newNode(t, 1, hardState(2, 0, 2), 1, []uint64{1, 2, 3}, changeAt(2, 2, data))
	older := n.Ready().Applies[0]
	require.NoError(t, n.Step(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(2), Term: proto.Uint64(2), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: proto.Uint64(9), Term: proto.Uint64(2), ConfState: &raftpb.ConfState{Voters: []uint64{2, 3, 4}, Learners: []uint64{1}}}}}))
	install := n.Ready().Appends[0]
	require.True(t, install.MustSync)
	conf, err := n.Applied(older, []*raftpb.ConfChange{change})
	require.NoError(t, err)
	require.Nil(t, conf)
	require.NoError(t, n.Appended(install))
	require.True(t, n.Status().Learner)

	change, data = removalOf(t, 4)
	require.NoError(t, n.Step(appendFrom(2, 2, 9, 2, 10, changeAt(2, 10, data))))
	settle(t, n, change)
	require.Equal(t, []uint64{2, 3}, n.conf.GetVoters())
}

func TestOutdated_RejectsAChangeCheckedBeforeTheLastOne(t *testing.T) {
	n := leaderOf(t, 1, 2, 3)
	change, data := removalOf(t, 3)
	require.NoError(t, n.ProposeChange(data))
	settle(t, n)
	require.NoError(t, n.Step(acknowledgement(2, 2, 3)))
	settle(t, n, change)
	for checkedAt, hint := range map[uint64]uint64{0: 0, 2: 3, 3: 0} {
		require.Equal(t, hint, n.Outdated(&raftpb.Message{Index: &checkedAt}).GetRejectHint(), "checked at %d", checkedAt)
	}
}

// The new voter may apply the change first, and acknowledge writes.
func TestCanReadLocally_NotWithAnUnappliedChange(t *testing.T) {
	n := newNode(t, 1, hardState(1, 1, 1), 1, []uint64{1})
	require.NoError(t, n.Campaign())
	settle(t, n)
	data, err := proto.Marshal(&raftpb.ConfChange{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: proto.Uint64(2)})
	require.NoError(t, err)
	require.NoError(t, n.ProposeChange(data))
	n.Ready()
	require.False(t, n.CanReadLocally())
}
