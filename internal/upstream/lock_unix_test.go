//go:build unix

package upstream

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// A program that embeds a member may start a process at any time. The child has a copy of each descriptor until its exec.
func TestLock_EndsWhileACopyOfTheDescriptorIsOpen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	lock, err := Lock(path)
	require.NoError(t, err)
	_, err = Lock(path)
	require.ErrorContains(t, err, "is in use by another process")

	copied, err := syscall.Dup(int(lock.(interface{ Fd() uintptr }).Fd()))
	require.NoError(t, err)
	defer syscall.Close(copied)
	require.NoError(t, lock.Close())

	lock, err = Lock(path)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
}
