package datadir

import (
	"errors"
	"io"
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

func requireOnlyHome(t *testing.T, dir string) {
	t.Helper()
	names, err := vfs.Default.List(dir)
	require.NoError(t, err)
	require.Equal(t, []string{homeDir}, names)
}

// OpenShift's restore and kubeadm's join expect an empty directory after homeDir was moved away.
func TestClose_LeavesOnlyTheHome(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{LockFile, ReserveFile} { // of an earlier version
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	openAndClose(t, onDisk(dir))
	requireOnlyHome(t, dir)
}

// overtaken is a disk on which the last holder deletes the lock file while the next one is about to lock it.
type overtaken struct {
	vfs.FS
	times int
}

func (o *overtaken) Unwrap() vfs.FS { return o.FS }

func (o *overtaken) Lock(name string) (io.Closer, error) {
	lock, err := o.FS.Lock(name)
	if o.times--; o.times >= 0 {
		err = errors.Join(err, os.Remove(name))
	}
	return lock, err
}

func TestLock_DoesNotTrustADeletedFile(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, LockFile)
	require.NoError(t, os.WriteFile(name, nil, 0o600))
	unlock, err := Lock(&overtaken{vfs.Default, 1}, dir)
	require.NoError(t, err)
	require.FileExists(t, name)
	_, err = Lock(vfs.Default, dir)
	require.ErrorIs(t, err, ErrInUse)
	require.FileExists(t, name)
	require.NoError(t, unlock())

	_, err = Lock(&overtaken{vfs.Default, lockAttempts}, dir)
	require.ErrorIs(t, err, ErrInUse)
}

func TestLock_KeepsTheFileOfAnotherDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.Mkdir(dir, 0o700))
	unlock, err := Lock(vfs.Default, dir)
	require.NoError(t, err)
	other := filepath.Join(dir, LockFile)
	require.NoError(t, errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700), os.WriteFile(other, nil, 0o600)))
	require.NoError(t, unlock())
	require.FileExists(t, other)
}
