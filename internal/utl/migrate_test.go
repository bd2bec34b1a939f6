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
