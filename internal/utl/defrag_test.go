package utl

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/wal"
	"etcd.alt/test/smalldisk"
)

// withKeys opens a data directory for the duration of use.
func withKeys(t *testing.T, dir string, use func(*datadir.Data, *mvcc.Update)) {
	t.Helper()
	d, err := datadir.Open(datadir.Options{FS: vfs.Default, Path: dir})
	require.NoError(t, err)
	keys, err := mvcc.Load(d.Store(), d.Applied.Revision, 0)
	require.NoError(t, err)
	use(d, keys)
	require.NoError(t, d.Log.Close())
	require.NoError(t, d.Close())
}

func TestDefrag_FinishesACompactionAndKeepsFilesWithoutGarbage(t *testing.T) {
	const valueBytes = 100_000
	dir := filepath.Join(t.TempDir(), "data")
	run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", dir)
	withKeys(t, dir, func(d *datadir.Data, keys *mvcc.Update) {
		for range 50 {
			keys.Put([]byte("large"), make([]byte, valueBytes), 0)
			keys.End()
		}
		require.NoError(t, keys.Compact(keys.Revision()))
		b, applied := d.Store().NewBatch(), d.Applied
		keys.Save(b)
		applied.Revision = keys.Revision()
		b.SetApplied(applied)
		require.NoError(t, b.Commit())
	})
	run(t, 0, "defrag", "--data-dir", dir)
	withKeys(t, dir, func(d *datadir.Data, keys *mvcc.Update) {
		size, err := d.Store().DiskBytes()
		require.NoError(t, err)
		require.Less(t, size, uint64(5*valueBytes))
		record, err := keys.Get([]byte("large"))
		require.NoError(t, err)
		require.Greater(t, len(record), valueBytes)
		require.NoError(t, d.Store().Compact()) // merges small segments, which the next run might otherwise do
	})
	segments, err := filepath.Glob(filepath.Join(dir, "member", "*", "*.seg"))
	require.NoError(t, err)
	require.NotEmpty(t, segments)
	_, errs := run(t, 0, "defrag", "--data-dir", dir)
	require.NotContains(t, errs, onlyInTheLog)
	for _, path := range segments {
		require.FileExists(t, path)
	}
}

const onlyInTheLog = "only in the log"

func TestDefrag_WarnsOfEntriesThatAreNotApplied(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	stopped(t, dir, "")
	_, errs := run(t, 0, "defrag", "--data-dir", dir)
	require.Contains(t, errs, onlyInTheLog)
}

// The commit index is written with the next entry or later, so a killed member may have acknowledged the entry after it.
func TestDefrag_WarnsOfACompactionAfterTheCommitIndex(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", dir)
	defragAfter := func(request *etcdserverpb.InternalRaftRequest) (stderr string) {
		withKeys(t, dir, func(d *datadir.Data, _ *mvcc.Update) {
			data, err := request.MarshalVT()
			require.NoError(t, err)
			index := d.Recovered.Prev.Index + uint64(len(d.Recovered.Entries)) + 1
			require.NoError(t, d.Log.Append(wal.Batch{Entries: []*raftpb.Entry{{Term: &d.Applied.Term, Index: &index, Data: data}}}))
		})
		_, stderr = run(t, 0, "defrag", "--data-dir", dir)
		return stderr
	}
	// A follower of a busy cluster has such entries after SIGTERM, too.
	require.NotContains(t, defragAfter(&etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("k")}}), onlyInTheLog)
	require.Contains(t, defragAfter(&etcdserverpb.InternalRaftRequest{Compaction: &etcdserverpb.CompactionRequest{Revision: 43}}), onlyInTheLog)
}

func TestDefrag_DeletesTheReserveOnAFullDisk(t *testing.T) {
	smalldisk.Run(t, 128, func(t *testing.T, disk string) {
		dir := filepath.Join(disk, "data")
		stopped(t, dir, "")
		reserve := datadir.ReservePath(vfs.Default, dir)
		require.NoError(t, os.WriteFile(reserve, make([]byte, 4<<20), 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(disk, "ballast"), make([]byte, smalldisk.Free(t, disk)), 0o600))
		run(t, 0, "defrag", "--data-dir", dir)
		require.NoFileExists(t, reserve)
	})
}

func TestCommands_KeepNoAppliedEntriesInMemory(t *testing.T) {
	const entries, entryBytes = 64, 512 << 10
	dir := filepath.Join(t.TempDir(), "data")
	run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", dir)
	withKeys(t, dir, func(d *datadir.Data, _ *mvcc.Update) {
		applied, data := d.Applied, make([]byte, entryBytes)
		for range entries {
			applied.Index++
			entry := &raftpb.Entry{Term: &applied.Term, Index: &applied.Index, Data: data}
			require.NoError(t, d.Log.Append(wal.Batch{Entries: []*raftpb.Entry{entry}}))
			require.NoError(t, d.Log.Sync())
		}
		b := d.Store().NewBatch()
		b.SetApplied(applied)
		require.NoError(t, b.Commit())
	})
	for _, command := range [][]string{{"defrag"}, {"migrate", "--to-upstream"}} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		run(t, 0, append(command, "--data-dir", dir)...)
		runtime.ReadMemStats(&after)
		assert.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(entries*entryBytes), command)
	}
}
