package utl

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/upstream"
)

func TestMigrate_ReportsThatThereIsNothingToConvert(t *testing.T) {
	const nothing = "nothing to convert"
	_, errs := run(t, 0, "migrate", "--data-dir", t.TempDir())
	require.Contains(t, errs, nothing)
	dir := filepath.Join(t.TempDir(), "data")
	run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", dir)
	_, errs = run(t, 0, "migrate", "--data-dir", dir)
	require.Contains(t, errs, nothing)
	for _, back := range []string{"--to-upstream", "--to-upstream=false"} {
		_, errs = run(t, 0, "migrate", "--data-dir", dir, back)
		require.NotContains(t, errs, nothing)
	}
}

// Upstream's form of the command prepares data for an older version. It must not convert the data for this program.
func TestMigrate_RefusesAnOlderTargetWithoutToUpstream(t *testing.T) {
	_, errs := run(t, exitError, "migrate", "--data-dir", t.TempDir(), "--target-version", "3.5")
	require.Contains(t, errs, "needs --to-upstream")
	run(t, 0, "migrate", "--data-dir", t.TempDir(), "--target-version", "3.7")
}

func TestMigrate_WaitsForAMemberThatStops(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", dir)
	running, err := datadir.Open(datadir.Options{FS: vfs.Default, Path: dir})
	require.NoError(t, err)
	_, errs := run(t, exitError, "migrate", "--data-dir", dir, "--to-upstream", "--timeout", "1ms")
	require.Contains(t, errs, "in use")
	closed := make(chan error, 1)
	time.AfterFunc(2*lockRetry, func() { closed <- errors.Join(running.Log.Close(), running.Close()) })
	run(t, 0, "migrate", "--data-dir", dir, "--to-upstream", "--timeout", "1m")
	require.NoError(t, <-closed)
}

func TestMigrate_WaitsForAMemberOfUpstreamThatStops(t *testing.T) {
	dir := forUpstream(t)
	running, err := upstream.Lock(filepath.Join(dir, "member", "snap", "db"))
	require.NoError(t, err)
	_, errs := run(t, exitError, "migrate", "--data-dir", dir, "--timeout", "1ms")
	require.Contains(t, errs, "is upstream's etcd still running?")
	closed := make(chan error, 1)
	time.AfterFunc(2*lockRetry, func() { closed <- running.Close() })
	run(t, 0, "migrate", "--data-dir", dir, "--timeout", "1m")
	require.NoError(t, <-closed)
}

// forUpstream returns a data directory that was converted for upstream's etcd.
func forUpstream(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "data")
	run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", dir)
	_, errs := run(t, 0, "migrate", "--data-dir", dir, "--to-upstream")
	require.NotContains(t, errs, "--wal-dir")
	return dir
}

func TestMigrate_FailsIfItLeavesDataOfUpstream(t *testing.T) {
	dir := forUpstream(t)
	home := filepath.Join(dir, "member")
	_, errs := run(t, exitError, "migrate", "--data-dir", home)
	require.Contains(t, errs, "name the directory above it")

	require.NoError(t, os.CopyFS(home, os.DirFS(filepath.Join(dir, "former-member"))))
	_, errs = run(t, exitError, "migrate", "--data-dir", dir)
	require.Contains(t, errs, "either may be newer")

	dir = forUpstream(t)
	require.NoError(t, os.Remove(filepath.Join(dir, "member", "snap", "db")))
	_, errs = run(t, exitError, "migrate", "--data-dir", dir)
	require.Contains(t, errs, "db is missing")
}

// With an empty --wal-dir, upstream's etcd would begin a new log over the converted database.
func TestMigrate_WarnsThatTheNewLogIsNotInTheWALDir(t *testing.T) {
	dir, log := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "log")
	run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", dir, "--wal-dir", log)
	_, errs := run(t, 0, "migrate", "--data-dir", dir, "--wal-dir", log, "--to-upstream")
	require.Contains(t, errs, "the new log is not in --wal-dir")
}

func TestMigrate_AcceptsAWALDirThatNamesTheDefault(t *testing.T) {
	dir := forUpstream(t)
	t.Chdir(dir)
	run(t, 0, "migrate", "--data-dir", dir, "--wal-dir", "member/wal/")
	require.FileExists(t, filepath.Join(dir, "member", "current"))
	_, errs := run(t, 0, "migrate", "--data-dir", dir, "--wal-dir", "member/wal/", "--to-upstream")
	require.NotContains(t, errs, "--wal-dir")
}

// A new member that is killed before its first flush has its members only in the log.
func TestMigrate_RefusesAStoreWithoutAnAppliedEntry(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	d, err := datadir.Open(datadir.Options{FS: vfs.Default, Path: dir,
		Begin: datadir.NewCluster(1, []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}})})
	require.NoError(t, err)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	_, errs := run(t, exitError, "migrate", "--data-dir", dir, "--to-upstream")
	require.Contains(t, errs, "start the member once more")
	require.FileExists(t, filepath.Join(dir, "member", "current"))
}

func TestCommands_WarnOfADirectoryOfAnotherUser(t *testing.T) {
	const warning = "belongs to another user"
	dir := filepath.Join(t.TempDir(), "data")
	stopped(t, dir, "")
	_, errs := run(t, 0, "defrag", "--data-dir", dir)
	require.NotContains(t, errs, warning)
	if err := os.Chown(dir, os.Geteuid()+1, -1); err != nil {
		t.Skipf("this user cannot give a directory away: %v", err)
	}
	for _, command := range []string{"defrag", "migrate"} {
		_, errs = run(t, 0, command, "--data-dir", dir)
		require.Contains(t, errs, warning, command)
	}
	_, errs = run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", filepath.Join(dir, "new"))
	require.Contains(t, errs, warning)
}
