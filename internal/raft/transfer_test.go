package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// timeoutNows ticks a leader once, and returns the MsgTimeoutNow among the messages that it has sent since it was last settled.
func timeoutNows(t *testing.T, n *Node) (found []*raftpb.Message) {
	t.Helper()
	n.Tick()
	sent, _, _ := settle(t, n)
	for _, m := range sent {
		if m.GetType() == raftpb.MsgTimeoutNow {
			found = append(found, m)
		}
	}
	return found
}

// "member remove" is followed by "move-leader", and the target is slow to apply the removal.
func TestTransfer_SucceedsOnceTheTargetHasAppliedAChange(t *testing.T) {
	change, data := removalOf(t, 3)
	target := newNode(t, 2, hardState(2, 1, 3), 1, []uint64{1, 2, 3}, entry(2, 2, ""), changeAt(2, 3, data))
	n := leaderOf(t, 1, 2, 3)
	require.NoError(t, n.ProposeChange(data))
	settle(t, n)
	require.NoError(t, n.Step(acknowledgement(2, 2, 3)))
	settle(t, n, change)

	n.Transfer(2)
	first, _, _ := settle(t, n)
	require.Len(t, first, 1)
	require.NoError(t, target.Step(first[0]))
	require.EqualValues(t, 2, target.Status().Term, "the target cannot campaign yet")

	settle(t, target, change)
	again := timeoutNows(t, n)
	require.Len(t, again, 1)
	require.NoError(t, target.Step(again[0]))
	require.EqualValues(t, 3, target.Status().Term)
}

// Such a target would depose the leader, and could not win the election.
func TestTransfer_DoesNotAskATargetThatLacksEntries(t *testing.T) {
	n := leaderOf(t, 1, 2, 3)
	require.NoError(t, n.Propose([]*raftpb.Entry{{Data: []byte("a write")}}))
	n.Transfer(2)
	require.Empty(t, timeoutNows(t, n))
	require.True(t, n.Status().Transferring)
}

// A target that campaigns as the transfer is aborted would lack the next entries of the leader, and no member would lead.
func TestTransfer_RepeatsOnlyInTheFirstHalf(t *testing.T) {
	n := leaderOf(t, 1, 2, 3)
	for range 2 { // the second transfer has the same target
		n.Transfer(2)
		settle(t, n)
		var requests []int
		for n.Status().Transferring {
			require.NoError(t, n.Step(acknowledgement(2, n.Status().Term, n.NewestIndex())))
			settle(t, n) // the library answers some acknowledgements with a request of its own
			requests = append(requests, len(timeoutNows(t, n)))
		}
		require.Equal(t, []int{1, 1, 1, 1, 1, 0, 0, 0, 0, 0}, requests)
		require.True(t, n.Status().IsLeader)
		require.Empty(t, timeoutNows(t, n), "the transfer was aborted")
	}
}
