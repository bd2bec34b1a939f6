package datadir

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/wal"
)

// unlockable is a disk on which the lock file cannot be opened.
type unlockable struct {
	vfs.FS
	why syscall.Errno
}

func (u unlockable) Lock(name string) (io.Closer, error) {
	return nil, &fs.PathError{Op: "open", Path: name, Err: u.why}
}

func TestReadLog_WithoutAWritableLockFile(t *testing.T) {
	dir := t.TempDir()
	openAndClose(t, onDisk(dir))
	require.NoError(t, os.WriteFile(filepath.Join(dir, LockFile), nil, 0o600)) // as after a kill
	entries := 0
	count := func(c *wal.Content) error { entries = c.Len; return nil }
	require.NoError(t, ReadLog(unlockable{vfs.Default, syscall.EROFS}, dir, "", count))
	require.Equal(t, 1, entries)
	err := ReadLog(unlockable{vfs.Default, syscall.EACCES}, dir, "", count)
	require.ErrorIs(t, err, fs.ErrPermission)
	require.NotErrorIs(t, err, ErrInUse)
}
