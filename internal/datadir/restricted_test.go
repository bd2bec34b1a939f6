package datadir

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// restricted is a disk without hard links, on which sync_file_range(2) fails with syncTo.
type restricted struct {
	vfs.FS
	syncTo error
}

func (r restricted) Unwrap() vfs.FS { return r.FS }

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

func TestCopy_WithoutHardLinksNeedsRoom(t *testing.T) {
	for _, c := range []struct {
		disk       vfs.FS
		room, want error
	}{
		{vfs.Default, syscall.ENOSPC, nil},
		{restricted{FS: vfs.Default}, nil, nil},
		{restricted{FS: vfs.Default}, syscall.ENOSPC, syscall.ENOSPC},
	} {
		o := onDisk(t.TempDir())
		o.FS, o.Room = c.disk, func(int64) error { return c.room }
		d, err := Open(o)
		require.NoError(t, err)
		setApplied(t, d, 1, 1)
		copied, err := d.Copy(t.Context())
		require.ErrorIs(t, err, c.want)
		if err == nil {
			require.NoError(t, copied.Close())
		}
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	}
}

// The second copy must not be admitted to the space that the first one is about to fill.
func TestCopy_WithoutHardLinksIsAdmittedAfterTheOneBefore(t *testing.T) {
	o := onDisk(t.TempDir())
	var admitted atomic.Int32
	var d *Data
	o.FS, o.Room = restricted{FS: vfs.Default}, func(int64) error {
		if admitted.Add(1) == 1 {
			time.Sleep(50 * time.Millisecond) // the other call arrives
			return nil
		}
		if !d.shared() {
			return nil
		}
		return syscall.ENOSPC
	}
	d, err := Open(o)
	require.NoError(t, err)
	setApplied(t, d, 1, 1)
	var copies [2]*Copy
	var failures [2]error
	var calls sync.WaitGroup
	for i := range copies {
		calls.Go(func() { copies[i], failures[i] = d.Copy(t.Context()) })
	}
	calls.Wait()
	for _, c := range copies {
		if c != nil {
			require.NoError(t, c.Close())
		}
	}
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	require.ErrorIs(t, errors.Join(failures[:]...), syscall.ENOSPC)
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
