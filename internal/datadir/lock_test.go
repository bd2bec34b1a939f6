package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/wal"
)

// The lock file may belong to another user, for example after one start as root. No other process runs then.
func TestOpen_LockFileThatCannotBeOpened(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, LockFile), 0o700))
	_, err := Open(Options{FS: vfs.Default, Path: dir})
	require.ErrorContains(t, err, "--data-dir: open "+filepath.Join(dir, LockFile))
	require.NotErrorIs(t, err, ErrInUse)
}

// onDisk returns the options of a member in a real directory.
func onDisk(dir string) Options {
	return Options{
		FS: vfs.Default, Path: dir, WAL: wal.Options{SegmentBytes: 1 << 20},
		Begin: NewCluster(1, []member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}),
	}
}

// openAndClose returns the warnings of a start.
func openAndClose(t *testing.T, o Options) []string {
	t.Helper()
	d, err := Open(o)
	require.NoError(t, err)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	return d.Warnings()
}
