package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// meet makes member 1 leader, and delivers all messages between it and member 2. It returns the
// error with which member 2 has stopped.
func meet(t *testing.T, leader, follower *Node) error {
	t.Helper()
	require.NoError(t, leader.Campaign())
	settle(t, leader)
	require.NoError(t, leader.Step(vote(2, 1, 4)))
	sent, _, _ := settle(t, leader)
	for range 12 {
		var next []*raftpb.Message
		for _, m := range sent {
			to := map[uint64]*Node{1: leader, 2: follower}[m.GetTo()]
			if to == nil {
				continue
			}
			if err := to.Step(m); err != nil {
				require.Same(t, follower, to)
				return err
			}
			out, _, _ := settle(t, to)
			next = append(next, out...)
		}
		sent = next
	}
	require.Empty(t, sent, "the members need more than six round trips")
	return nil
}

// The leader has deleted all entries that the follower has.
func TestProof_ShowsWhetherForgottenEntriesAreTheSame(t *testing.T) {
	log := func(last ...*raftpb.Entry) []*raftpb.Entry {
		return append([]*raftpb.Entry{entry(3, 2, ""), entry(3, 3, "a"), entry(3, 4, "b")}, last...)
	}
	for name, c := range map[string]struct {
		leader, follower []*raftpb.Entry
		same             bool
	}{
		"the same":                     {log(entry(3, 5, "c")), log(entry(3, 5, "c")), true},
		"the same, the last is empty":  {log(entry(3, 5, "")), log(entry(3, 5, "")), true},
		"other data":                   {log(entry(3, 5, "x")), log(entry(3, 5, "c")), false},
		"data, and none":               {log(entry(3, 5, "x")), log(entry(3, 5, "")), false},
		"none, and data":               {log(entry(3, 5, "")), log(entry(3, 5, "c")), false},
		"other data before an empty":   {[]*raftpb.Entry{entry(3, 2, ""), entry(3, 3, "a"), entry(3, 4, "x"), entry(3, 5, "")}, log(entry(3, 5, "")), false},
		"other data of the same entry": {[]*raftpb.Entry{entry(3, 2, ""), entry(3, 3, "x"), entry(3, 4, ""), entry(3, 5, "")}, log(entry(3, 5, "")), false},
	} {
		for _, both := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				leader, follower := newNode(t, 1, hardState(3, 0, 5), 5, []uint64{1, 2, 3}, c.leader...), newNode(t, 2, hardState(3, 0, 5), 5, []uint64{1, 2, 3}, c.follower...)
				leader.Compact(5)
				if both {
					follower.Compact(5)
				}
				err := meet(t, leader, follower)
				require.False(t, leader.SnapshotWanted())
				if !c.same {
					require.ErrorIs(t, err, ErrDiverged)
					return
				}
				require.NoError(t, err)
				require.Equal(t, uint64(6), leader.Progress()[1].Match)
				require.True(t, follower.Status().Agrees)
			})
		}
	}
}

// A log that was read from disk has no proof of the entry before it. A follower whose log ends
// there needs a snapshot, which is compared with the follower's state.
func TestProof_IsTheFirstEntryWithDataAfterAStart(t *testing.T) {
	voters := []uint64{1, 2, 3}
	leader := newNode(t, 1, hardState(3, 0, 4), 4, voters, entry(3, 2, ""), entry(3, 3, "a"), entry(3, 4, "b"))
	require.Equal(t, uint64(4), leader.First())
	require.NoError(t, meet(t, leader, newNode(t, 2, hardState(3, 0, 3), 3, voters, entry(3, 2, ""), entry(3, 3, "a"))))
	require.False(t, leader.SnapshotWanted())

	leader = newNode(t, 1, hardState(3, 0, 4), 4, voters, entry(3, 2, ""), entry(3, 3, "a"), entry(3, 4, "b"))
	require.NoError(t, meet(t, leader, newNode(t, 2, hardState(3, 0, 2), 2, voters, entry(3, 2, ""))))
	require.True(t, leader.SnapshotWanted())

	require.Equal(t, uint64(2), newNode(t, 1, hardState(3, 0, 2), 2, voters, entry(3, 2, ""), entry(3, 3, "a")).First(), "entries that are not applied are kept")
}

func TestProof_StaysOnDisk(t *testing.T) {
	n := newNode(t, 1, hardState(3, 0, 6), 6, []uint64{1}, entry(3, 2, ""), entry(3, 3, "a"), entry(3, 4, "b"), entry(3, 5, ""), entry(3, 6, ""))
	for durable, want := range map[uint64]uint64{2: 2, 3: 2, 4: 3, 5: 3, 6: 3} {
		require.Equal(t, want, n.Releasable(durable), "durable up to %d", durable)
	}
	n.Compact(5)
	require.Equal(t, uint64(3), n.Releasable(6))
	n.Compact(6)
	require.Equal(t, uint64(3), n.Releasable(6))
}
