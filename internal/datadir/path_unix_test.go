//go:build unix

package datadir

import (
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestCheckPath(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"real/x", "real/data/member", "real/hidden/member", "hidden/lost+found", "used/member", "real/used/member", "prepared", "real/prepared/lost+found"} {
		require.NoError(t, os.MkdirAll(dir, 0o700))
	}
	require.NoError(t, os.Symlink("real/x", "link"))
	require.NoError(t, os.Symlink("nowhere", "dangling"))
	for _, path := range []string{"new", "link", "link/new", "real/x/../data", "absent/../new", "..", "link/../used", "link/../prepared", "link/..x"} {
		require.NoError(t, CheckPath(path, path), path)
	}
	for _, path := range []string{"link/../data", "link/../new", "link/../hidden", "link/../../new/"} {
		require.ErrorContains(t, CheckPath(path, path), path+` has ".." after a symbolic link`)
	}
	require.EqualError(t, CheckPath("dangling/", "new"), "dangling/ is a symbolic link to nowhere, which does not exist")
	require.NoError(t, CheckPath("dangling", "nowhere"), "the start creates the target")
}

func TestLock_InADeletedWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(dir+"/gone", 0o700))
	t.Chdir(dir + "/gone")
	require.NoError(t, os.Remove(dir+"/gone"))
	if _, err := os.Stat(".."); err != nil {
		t.Skip("this system resolves no path in a deleted directory")
	}
	lock, err := Private(vfs.Default).Lock("../LOCK")
	require.NoError(t, err)
	require.NoError(t, lock.Close())
}

func TestUnmaskOwner(t *testing.T) {
	before := syscall.Umask(0o227)
	UnmaskOwner()
	require.Equal(t, 0o027, syscall.Umask(before))
}
