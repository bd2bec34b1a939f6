package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// A snapshot arrives while an append and then an apply are running on other goroutines. Its
// install must wait for both, because they belong to the old state.
func TestSnapshot_InstallWaitsForTheStages(t *testing.T) {
	c := newSites(t, 3, false)
	c.settle()
	third := c.all[3]
	third.s.inPlace = false
	app := func(index, commit uint64) {
		require.NoError(t, third.core.Receive(&raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(3)), Term: new(uint64(2)),
			Index: new(index - 1), LogTerm: new(min(index-3, 2)), Commit: &commit, Entries: []*raftpb.Entry{{Term: new(uint64(2)), Index: &index}}}))
		require.NoError(t, third.core.Turn())
	}
	// The leader has all that the third has committed.
	require.NoError(t, third.core.Receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(3)), Term: new(uint64(2)), Commit: new(uint64(3))}))
	app(4, 4)
	third.core.WriteLog(third.s.appends)
	third.s.appends = nil
	require.NoError(t, third.core.Turn())
	require.Len(t, third.s.applies, 1)
	app(5, 4)
	require.NotEmpty(t, third.s.appends)

	require.NoError(t, third.core.Receive(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(2)), To: new(uint64(3)), Term: new(uint64(2)),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(10)), Term: new(uint64(2)), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}}}}))
	require.NoError(t, third.core.Turn())
	require.Empty(t, third.s.install, "an append and an apply are under way")
	third.core.WriteLog(third.s.appends)
	require.NoError(t, third.core.Turn())
	require.Empty(t, third.s.install, "an apply is under way")
	third.core.ApplyEntries(third.s.applies[0])
	require.NoError(t, third.core.Turn())
	require.Len(t, third.s.install, 1)
}
