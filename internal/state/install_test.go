package state

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// transfer gives a snapshot of sender to receiver, and logs the beginning of its install.
func transfer(t *testing.T, sender, receiver *State) *raftpb.SnapshotMetadata {
	t.Helper()
	at, err := sender.Checkpoint()
	require.NoError(t, err)
	sent, err := sender.Open(at)
	require.NoError(t, err)
	require.NoError(t, errors.Join(receiver.Receive(at, sent), sent.Close()))
	begun := wal.Batch{Installing: &wal.Installing{Index: at.GetIndex(), Term: at.GetTerm()}}
	require.NoError(t, errors.Join(receiver.Data.Log.Append(begun), receiver.Data.Log.Sync()))
	return at
}

// appliedAfterACrash returns the applied index with which s would start after a power cut.
func appliedAfterACrash(t *testing.T, s *State) uint64 {
	t.Helper()
	again, err := start(s.options.Data.FS.(*disk.FS).CrashImage(disk.LoseAll{}), "")
	require.NoError(t, err)
	require.NoError(t, stop(again))
	return again.Data.Applied.Index
}

// The member has two indexes during the load, so the kernel is most likely to kill it then.
func TestInstall_SurvivesAKillDuringTheLoad(t *testing.T) {
	sender := installed(t, putRequest("k", "v"))
	receiver := joining(t, sender.Data.Identity.ClusterID, 5)
	at, old := transfer(t, sender, receiver), receiver.Data.Store()
	var applied uint64
	receiver.options.SpareMemory = func() int64 {
		require.Same(t, old, receiver.Data.Store())
		applied = appliedAfterACrash(t, receiver)
		return 0
	}
	require.NoError(t, receiver.Install(at))
	require.Equal(t, at.GetIndex(), applied)
}

func TestInstall_KeepsTheOldStoreIfTheLoadFails(t *testing.T) {
	sender := installed(t, putRequest("k", "v"))
	b := sender.Data.Store().NewBatch()
	b.Set(store.SpaceLease, []byte("no ID"), []byte("no lease"))
	require.NoError(t, b.Commit())
	receiver := joining(t, sender.Data.Identity.ClusterID, 5)
	require.ErrorContains(t, receiver.Install(transfer(t, sender, receiver)), "lease")
	require.Zero(t, appliedAfterACrash(t, receiver))
}

func TestInstall_KeepsTheStateIfTheSnapshotHasAnotherHistory(t *testing.T) {
	sender, receiver := installed(t, putRequest("k", "other"), putRequest("k", "later")), installed(t, putRequest("k", "own"))
	view, inForce := receiver.View(), receiver.Data.Store()
	require.ErrorIs(t, receiver.Install(transfer(t, sender, receiver)), ErrForked)
	require.Same(t, view, receiver.View())
	require.Same(t, inForce, receiver.Data.Store())
}

func TestInstall_AcceptsASnapshotWithoutCompactedRecords(t *testing.T) {
	receiver := installed(t, putRequest("k", "old"))
	compaction := &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: receiver.View().Keys.Revision + 1}}
	sender := installed(t, putRequest("k", "old"), putRequest("k", "new"), compaction)
	for sender.SweepDue() {
		_, err := sender.Sweep()
		require.NoError(t, err)
	}
	require.NoError(t, sender.Data.Store().Defragment(t.Context(), nil)) // a segment keeps deleted records until its rewrite
	require.NoError(t, receiver.Install(transfer(t, sender, receiver)))
}

func TestInstall_IsFinishedByARestartIfTwoStatesDoNotFit(t *testing.T) {
	sender, other := installed(t, putRequest("k", "old"), putRequest("k", "new")), installed(t, putRequest("k", "old"))
	applied, _, err := other.Data.Store().Applied()
	require.NoError(t, errors.Join(err, other.Data.Store().Flush(), other.Data.Log.Reset(wal.Position{Index: applied.Index, Term: applied.Term})))
	fs := other.options.Data.FS.(*disk.FS).KillImage()
	receiver, err := start(fs, "")
	require.NoError(t, err)
	receiver.options.FitsInMemory = func(int64) bool { return false }
	at, view := transfer(t, sender, receiver), receiver.View()
	require.ErrorIs(t, receiver.Install(at), ErrRestart)
	require.Same(t, view, receiver.View())
	require.Equal(t, at.GetIndex(), appliedAfterACrash(t, receiver))
	require.NoError(t, stop(receiver))

	again, err := start(fs, "")
	require.NoError(t, err)
	require.Equal(t, sender.View().Keys.Revision, again.View().Keys.Revision)
	require.Equal(t, at.GetIndex(), again.Data.Recovered.Prev.Index)
	require.NoError(t, stop(again))
}

func TestInstall_NeedsNoRestartOfAnEmptyMember(t *testing.T) {
	sender := installed(t, putRequest("k", "v"))
	receiver := joining(t, sender.Data.Identity.ClusterID, 5)
	receiver.options.FitsInMemory = func(int64) bool { return false }
	require.NoError(t, receiver.Install(transfer(t, sender, receiver)))
}

// After a restart, the old store would be gone.
func TestInstall_KeepsAnotherHistoryIfTwoStatesDoNotFit(t *testing.T) {
	sender, receiver := installed(t, putRequest("k", "other"), putRequest("k", "later")), installed(t, putRequest("k", "own"))
	receiver.options.FitsInMemory = func(int64) bool { return false }
	require.ErrorIs(t, receiver.Install(transfer(t, sender, receiver)), ErrForked)
}
