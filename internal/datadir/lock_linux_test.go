package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/wal"
	"etcd.alt/test/smalldisk"
)

// OpenShift's restore and kubeadm's join expect an empty directory after homeDir was moved away.
func TestClose_LeavesOnlyTheHome(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{LockFile, ReserveFile} { // of an earlier version
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	openAndClose(t, onDisk(dir))
	names, err := vfs.Default.List(dir)
	require.NoError(t, err)
	require.Equal(t, []string{homeDir}, names)
}

// Each holder deletes the file while the others open it, and file systems reuse the number of its inode at once.
func TestLock_HasOneHolder(t *testing.T) {
	dir := t.TempDir()
	var holders, turns atomic.Int32
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			for turns.Load() < 2000 && !t.Failed() {
				unlock, err := Lock(vfs.Default, dir)
				if err != nil {
					assert.ErrorIs(t, err, ErrInUse)
					runtime.Gosched()
					continue
				}
				assert.EqualValues(t, 1, holders.Add(1))
				runtime.Gosched()
				holders.Add(-1)
				turns.Add(1)
				assert.NoError(t, unlock())
			}
		})
	}
	wg.Wait()
}

func TestLock_ExcludesTheLockOfEarlierVersions(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, LockFile)
	earlier, err := vfs.Default.Lock(name)
	require.NoError(t, err)
	_, err = Lock(vfs.Default, dir)
	require.ErrorIs(t, err, ErrInUse)
	require.NoError(t, earlier.Close())

	unlock, err := Lock(vfs.Default, dir)
	require.NoError(t, err)
	_, err = vfs.Default.Lock(name)
	require.Error(t, err)
	require.NoError(t, unlock())
}

func TestLock_DeletesTheReserveToMakeItsFile(t *testing.T) {
	smalldisk.Run(t, 16, func(t *testing.T, dir string) {
		require.NoError(t, os.Mkdir(filepath.Join(dir, homeDir), 0o700))
		require.NoError(t, os.WriteFile(ReservePath(vfs.Default, dir), nil, 0o600))
		require.NoError(t, syscall.Mount("none", dir, "tmpfs", syscall.MS_REMOUNT, "nr_inodes=3"))
		require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "other"), nil, 0o600), syscall.ENOSPC)
		unlock, err := Lock(vfs.Default, dir)
		require.NoError(t, err)
		require.NoError(t, unlock())
	})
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

func TestReadLog_KeepsAMemberOutWithoutALockFile(t *testing.T) {
	dir := t.TempDir()
	openAndClose(t, onDisk(dir))
	err := ReadLog(vfs.Default, dir, "", func(*wal.Content) error {
		require.NoFileExists(t, filepath.Join(dir, LockFile))
		_, err := Open(onDisk(dir))
		return err
	})
	require.ErrorIs(t, err, ErrInUse)
}
