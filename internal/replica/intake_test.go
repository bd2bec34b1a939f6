package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
)

// withFreeMemory returns a follower that writes and applies only in its stages.
func withFreeMemory(t *testing.T, free int64) *stepped {
	f := newStepped(t)
	f.busy, f.core.c.FreeMemory = true, func() int64 { return free }
	return f
}

// appendOf returns the leader's append of one entry with size bytes.
func appendOf(index uint64, size int) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(1)),
		Index: new(index - 1), LogTerm: new(min(index-1, 1)), Entries: []*raftpb.Entry{entryOf(1, index, make([]byte, size))},
	}
}

func TestFollower_LimitsUnappliedEntriesByItsMemory(t *testing.T) {
	const entryBytes = 5 << 20
	for free, accepted := range map[int64]uint64{-1: 2, 128 << 20: 7, 1 << 40: 20} {
		f := withFreeMemory(t, free)
		for index := range uint64(22) {
			f.commit(index+1, entryBytes)
		}
		require.Equal(t, accepted, f.core.Status().Commit, "%d free bytes", free)
		f.runStages()
		f.commit(accepted+1, entryBytes)
		require.Equal(t, accepted+1, f.core.Status().Commit, "after the apply stage")
	}
}

func TestFollower_LimitsUnwrittenEntries(t *testing.T) {
	const entryBytes = 3 << 20
	for name, perTurn := range map[string]uint64{"one append in each turn": 1, "two appends in each turn": 2} {
		t.Run(name, func(t *testing.T) {
			f := withFreeMemory(t, 0)
			f.core.appendInStage([]*raft.Append{{}}) // the disk hangs in this task
			for index := uint64(1); index <= 10; index++ {
				require.NoError(t, f.core.Receive(appendOf(index, entryBytes)))
				if index%perTurn == 0 {
					require.NoError(t, f.core.Turn())
				}
			}
			f.runStages()
			require.Equal(t, 3, f.synced().Len)
			require.Zero(t, f.core.c.Node.UnwrittenBytes())

			require.NoError(t, f.core.Receive(appendOf(4, entryBytes)))
			f.receive(appendOf(5, entryBytes))
			f.runStages()
			require.Equal(t, 5, f.synced().Len, "the uncommitted entries exceed the limit, but the apply stage is idle")
		})
	}
}

// Each answer to an append waits for the disk, even if the append has no entries.
func TestFollower_LimitsTasksWithoutEntries(t *testing.T) {
	f := withFreeMemory(t, 0)
	f.core.appendInStage([]*raft.Append{{}}) // the disk hangs in this task
	const appends = 40_000
	for range appends {
		f.receive(&raftpb.Message{Type: raftpb.MsgApp.Enum()})
	}
	require.Less(t, len(f.waiting), appends/2)
}

func TestReceive_LimitsQueuedAppendsByTheFreeMemory(t *testing.T) {
	f := withFreeMemory(t, 0)
	require.NoError(t, f.core.Receive(appendOf(1, 2*leastUnapplied)), "an empty inbox accepts any entry")
	require.ErrorIs(t, f.core.Receive(appendOf(2, 1)), errInboxFull)
	require.NoError(t, f.core.Receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}))

	f = withFreeMemory(t, 1<<30)
	require.NoError(t, f.core.Receive(appendOf(1, 2*leastUnapplied)))
	require.NoError(t, f.core.Receive(appendOf(2, 1)))
}
