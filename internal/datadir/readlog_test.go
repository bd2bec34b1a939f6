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

	"etcd.alt/internal/member"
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

// idOfLog returns the ID of the member in the log that ReadLog finds.
func idOfLog(dir, log string) (id uint64, err error) {
	err = ReadLog(vfs.Default, dir, log, func(c *wal.Content) error { id = c.MemberID; return nil })
	return id, err
}

func TestReadLog_DoesNotFollowARelativeWALDir(t *testing.T) {
	var dirs [2]string
	for i := range dirs {
		dirs[i] = t.TempDir()
		t.Chdir(dirs[i])
		o, id := onDisk("data"), uint64(i+1)
		o.Log, o.Begin = "journal", NewCluster(id, []member.Member{{ID: id, Name: "m", PeerURLs: []string{"http://127.0.0.1:1"}}})
		openAndClose(t, o)
	}
	first := filepath.Join(dirs[0], "data")
	_, err := idOfLog(first, "") // "journal" is now the log of the second member
	require.ErrorContains(t, err, "lay in journal, relative to the working directory of the member: set --wal-dir")
	id, err := idOfLog(first, filepath.Join(dirs[0], "journal"))
	require.NoError(t, err)
	require.EqualValues(t, 1, id)
}

func TestReadLog_NamesAWALDirThatIsGone(t *testing.T) {
	o := onDisk(t.TempDir())
	o.Log = filepath.Join(t.TempDir(), "journal")
	openAndClose(t, o)
	id, err := idOfLog(o.Path, "")
	require.NoError(t, err)
	require.EqualValues(t, 1, id)

	require.NoError(t, os.Rename(o.Log, o.Log+".moved"))
	_, err = idOfLog(o.Path, "")
	require.ErrorIs(t, err, wal.ErrNoLog)
	require.ErrorContains(t, err, o.Log)
}
