package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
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

// linking is a restricted disk that calls before for each link.
type linking struct {
	restricted
	before func(to string)
}

func (l linking) Link(from, to string) error {
	l.before(to)
	return l.restricted.Link(from, to)
}

// A second copy must not be admitted to the space that the first one is about to fill.
func TestCopy_WithoutHardLinksExcludesOthersUntilItIsWritten(t *testing.T) {
	var d *Data
	excluded := map[string]bool{}
	check := func(step string) {
		if excluded[step] = !d.snapshots.writing.TryLock(); !excluded[step] {
			d.snapshots.writing.Unlock()
		}
	}
	o := onDisk(t.TempDir())
	o.Room = func(int64) error { check("admission"); return nil }
	o.FS = linking{restricted{FS: vfs.Default}, func(to string) {
		if strings.HasPrefix(filepath.Base(filepath.Dir(to)), copyPrefix) {
			check("writing")
		}
	}}
	d, err := Open(o)
	require.NoError(t, err)
	setApplied(t, d, 1, 1)
	c, err := d.Copy(t.Context())
	require.NoError(t, err)
	check("reading")
	require.NoError(t, errors.Join(c.Close(), d.Log.Close(), d.Close()))
	require.Equal(t, map[string]bool{"admission": true, "writing": true, "reading": false}, excluded)
}

func TestCopy_WithoutHardLinksDoesNotBeginAfterTheStop(t *testing.T) {
	o := onDisk(t.TempDir())
	o.FS, o.Room = restricted{FS: vfs.Default}, func(int64) error { return errors.New("the copy has begun") }
	d, err := Open(o)
	require.NoError(t, err)
	setApplied(t, d, 1, 1)
	d.StopCopies()
	_, err = d.Copy(t.Context())
	require.ErrorIs(t, err, errs.Stopped)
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
