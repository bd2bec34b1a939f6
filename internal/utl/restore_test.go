package utl

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/archive"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/peerurl"
	"etcd.alt/internal/wal"
)

// snapshot returns the path of a snapshot file.
func snapshot(t *testing.T) string {
	t.Helper()
	f, err := os.Open("../backup/testdata/upstream-3.7.1.db.gz")
	require.NoError(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	require.NoError(t, err)
	content, err := io.ReadAll(unzipped)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "snapshot.db")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return path
}

func TestRestore_RefusesAMomentWithoutAnArchive(t *testing.T) {
	dir, file := filepath.Join(t.TempDir(), "data"), snapshot(t)
	for _, moment := range []string{"--revision=40", "--time=2026-01-31T14:00:00Z"} {
		_, errs := run(t, exitArguments, "snapshot", "restore", file, "--data-dir", dir, moment)
		require.Contains(t, errs, "need --archive")
		_, errs = run(t, exitArguments, "snapshot", "restore", file, "--data-dir", dir, moment, "--archive", t.TempDir())
		require.Contains(t, errs, "either a file or --archive")
	}
	require.NoDirExists(t, dir)
	run(t, 0, "snapshot", "restore", file, "--data-dir", dir)
}

// The replay of an archive stops at a time only if the revision is 0.
func TestRestore_RefusesANegativeRevision(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	_, errs := run(t, exitArguments, "snapshot", "restore", "--archive", archiveAt43(t), "--data-dir", dir, "--revision=-1", "--time=1970-01-12T13:46:40Z")
	require.Contains(t, errs, "--revision -1 is negative")
	require.NoDirExists(t, dir)
}

func TestRestore_AcceptsWhatStaysBesideAMovedMember(t *testing.T) {
	file, dir := snapshot(t), t.TempDir()
	for _, name := range []string{"lock", "reserve", "repair", "other"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	_, errs := run(t, exitError, "snapshot", "restore", file, "--data-dir", dir)
	require.Contains(t, errs, "not empty")
	require.NoError(t, os.Remove(filepath.Join(dir, "other")))
	run(t, 0, "snapshot", "restore", file, "--data-dir", dir)
	require.DirExists(t, filepath.Join(dir, "member", "snap"))
}

// A restore checks at first that the data directory is empty, and then reads the file, which may take minutes. A member
// that was started on the directory meanwhile, by a service manager for example, keeps its data.
func TestRestore_LeavesDataThatCameMeanwhile(t *testing.T) {
	file, dir := snapshot(t), filepath.Join(t.TempDir(), "data")
	r := &restore{dataDir: dir, advertised: "http://127.0.0.1:1", cluster: peerurl.Cluster{Name: "one", Initial: "one=http://127.0.0.1:1"}}
	require.NoError(t, r.check(t.Context()))
	entries := stopped(t, dir, "")
	tool := &tool{stdout: io.Discard, log: zap.NewNop()}
	require.ErrorContains(t, tool.restore(file, r), "not empty")

	running, err := datadir.Open(datadir.Options{FS: vfs.Default, Path: dir, WAL: wal.Options{SegmentBytes: 1 << 20}})
	require.NoError(t, err)
	require.ErrorIs(t, tool.restore(file, r), datadir.ErrInUse)
	require.NoError(t, running.Log.Close())
	require.NoError(t, running.Close())
	require.Equal(t, len(entries), logLen(t, dir, ""))
}

// logLen returns the number of entries in the log of a stopped member.
func logLen(t *testing.T, dir, log string) (n int) {
	t.Helper()
	require.NoError(t, datadir.ReadLog(vfs.Default, dir, log, func(c *wal.Content) error { n = c.Len; return nil }))
	return n
}

// A member with another data directory has begun its log in the directory of the new log.
func TestRestore_LeavesALogThatCameMeanwhile(t *testing.T) {
	top := t.TempDir()
	other, log := filepath.Join(top, "other"), filepath.Join(top, "log")
	r := &restore{dataDir: filepath.Join(top, "data"), walDir: log, advertised: "http://127.0.0.1:1", cluster: peerurl.Cluster{Name: "one", Initial: "one=http://127.0.0.1:1"}}
	require.NoError(t, r.check(t.Context()))
	entries := stopped(t, other, log)
	require.ErrorContains(t, (&tool{stdout: io.Discard, log: zap.NewNop()}).restore(snapshot(t), r), "holds a log")
	require.Equal(t, len(entries), logLen(t, other, log))
}

func TestRestore_CanBeRepeatedAfterAWrongLogDirectory(t *testing.T) {
	top, file := t.TempDir(), snapshot(t)
	dir, log, volume := filepath.Join(top, "data"), filepath.Join(top, "log"), filepath.Join(top, "volume")
	require.NoError(t, os.Symlink(volume, log))
	run(t, exitError, "snapshot", "restore", file, "--data-dir", dir, "--wal-dir", log)
	require.NoDirExists(t, dir)

	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, archive.NoteRepair(vfs.Default, dir))
	run(t, exitError, "snapshot", "restore", file, "--data-dir", dir, "--wal-dir", log)
	require.FileExists(t, filepath.Join(dir, archive.RepairFile))

	require.NoError(t, os.Mkdir(volume, 0o700))
	run(t, 0, "snapshot", "restore", file, "--data-dir", dir, "--wal-dir", log)
}

// The replay of an archive may take minutes. If the process is killed meanwhile, no member starts on the directory. The
// temporary files are inside it, and private.
func TestRestore_MarksTheDirectoryBeforeItReadsAnArchive(t *testing.T) {
	archive, above, killed := archiveAt43(t), t.TempDir(), filepath.Join(t.TempDir(), "killed")
	r := &restore{dataDir: filepath.Join(above, "data"), archive: archive, revision: 43, advertised: "http://127.0.0.1:1", cluster: peerurl.Cluster{Name: "one", Initial: "one=http://127.0.0.1:1"}}
	require.NoError(t, r.check(t.Context()))
	core, _ := observer.New(zap.InfoLevel)
	log := zap.New(core, zap.Hooks(func(e zapcore.Entry) error {
		if e.Message != "reading the archive" {
			return nil
		}
		scratch, err := filepath.Glob(filepath.Join(r.dataDir, "restoring-*"))
		require.NoError(t, err)
		require.Len(t, scratch, 1)
		info, err := os.Stat(scratch[0])
		require.NoError(t, err)
		require.Zero(t, info.Mode().Perm()&0o077)
		require.NoError(t, os.CopyFS(killed, os.DirFS(r.dataDir)))
		return nil
	}))
	require.NoError(t, (&tool{log: log}).restoreArchive(r))
	left, err := filepath.Glob(filepath.Join(r.dataDir, "restoring-*"))
	require.NoError(t, err)
	require.Empty(t, left)

	_, err = datadir.Open(datadir.Options{FS: vfs.Default, Path: killed, Begin: datadir.NewCluster(1, r.options.Members)})
	require.ErrorContains(t, err, "a restore into it was cut short")
}

// archiveAt43 returns the archive of a member that ends at revision 43.
func archiveAt43(t *testing.T) string {
	archive := filepath.Join(t.TempDir(), "aa")
	require.NoError(t, os.Mkdir(archive, 0o700))
	require.NoError(t, os.Rename(snapshot(t), filepath.Join(archive, "base-0000000000000064-43-1000000.db")))
	return archive
}

func TestRestore_FromAnArchive(t *testing.T) {
	archives, above := filepath.Dir(archiveAt43(t)), filepath.Join(t.TempDir(), "new")
	require.NoError(t, os.WriteFile(filepath.Join(archives, "README"), nil, 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(archives, "lost+found"), 0o700))
	run(t, 0, "snapshot", "restore", "--archive", archives, "--revision", "43", "--data-dir", filepath.Join(above, "data"))
	_, errs := run(t, exitError, "snapshot", "restore", "--archive", archives, "--revision", "44", "--data-dir", filepath.Join(above, "other"))
	require.Contains(t, errs, "ends at revision 43")
	names, err := os.ReadDir(above)
	require.NoError(t, err)
	require.Len(t, names, 1)
}

func TestRestore_AcceptsTheRootOfAVolume(t *testing.T) {
	data, log := t.TempDir(), t.TempDir()
	for _, dir := range []string{data, log} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, lostAndFound), 0o700))
	}
	args := []string{"snapshot", "restore", "--archive", archiveAt43(t), "--data-dir", data, "--wal-dir", log}
	_, errs := run(t, exitError, append(args, "--revision=44")...)
	require.Contains(t, errs, "ends at revision 43")
	run(t, 0, append(args, "--revision=43")...)
	run(t, 0, "defrag", "--data-dir", data, "--wal-dir", log)
	for _, dir := range []string{data, log} {
		require.DirExists(t, filepath.Join(dir, lostAndFound))
	}
}

func TestRestore_WarnsOfAlarms(t *testing.T) {
	file := snapshot(t)
	_, errs := run(t, 0, "snapshot", "restore", file, "--data-dir", t.TempDir())
	require.Regexp(t, "alarm disarm.*NOSPACE", errs)
	require.NotContains(t, errs, "may be wrong")

	alarm, err := (&etcdserverpb.AlarmMember{MemberID: 0xabc, Alarm: etcdserverpb.AlarmType_CORRUPT}).MarshalVT()
	require.NoError(t, err)
	db, err := bbolt.Open(file, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("alarm")).Put(alarm, nil) }))
	require.NoError(t, db.Close())
	_, errs = run(t, 0, "snapshot", "restore", file, "--skip-hash-check", "--data-dir", t.TempDir())
	require.Regexp(t, "may be wrong.*CORRUPT.*abc", errs)
}

// Two restores make members with one ID. Neither may continue the archive of the other.
func TestRestore_BeginsAHistoryOfItsOwn(t *testing.T) {
	file, seen := snapshot(t), map[string]bool{"": true}
	for range 2 {
		dir := t.TempDir()
		run(t, 0, "snapshot", "restore", file, "--data-dir", dir)
		history, err := archive.History(vfs.Default, dir, datadir.HomePath(vfs.Default, dir))
		require.NoError(t, err)
		require.NotContains(t, seen, history)
		seen[history] = true
	}
}
