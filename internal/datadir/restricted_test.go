package datadir

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// restricted is a disk without hard links, on which sync_file_range(2) fails with syncTo.
type restricted struct {
	vfs.FS
	syncTo error
}

func (r restricted) Link(from, to string) error {
	return &os.LinkError{Op: "link", Old: from, New: to, Err: syscall.EPERM}
}

func (r restricted) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := r.FS.Create(name, category)
	return restrictedFile{f, r.syncTo}, err
}

type restrictedFile struct {
	vfs.File
	syncTo error
}

func (f restrictedFile) SyncTo(int64) (bool, error) { return false, f.syncTo }

func TestStore_IsCopiedWithoutHardLinks(t *testing.T) {
	o := onDisk("data")
	o.FS = restricted{FS: vfs.NewMem()}
	d, err := Open(o)
	require.NoError(t, err)
	setApplied(t, d, 1, 1)
	require.NoError(t, d.Store().Checkpoint("data/member/copy-1"))
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// An error of the disk must not get lost: a later sync may not report it again.
func TestSyncTo_IgnoresOnlyADenial(t *testing.T) {
	for cause, want := range map[error]error{syscall.EPERM: nil, syscall.EIO: syscall.EIO} {
		f, err := Private(restricted{vfs.NewMem(), cause}).Create("file", vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = f.SyncTo(1)
		require.ErrorIs(t, err, want)
		require.NoError(t, f.Close())
	}
}
