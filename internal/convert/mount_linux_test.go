package convert

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

func TestConversions_RefuseALogOnAnotherMount(t *testing.T) {
	dir := t.TempDir()
	other, err := os.MkdirTemp("/dev/shm", "log")
	if err != nil {
		t.Skipf("there is no second mount: %v", err)
	}
	defer os.RemoveAll(other)
	if os.Rename(t.TempDir(), filepath.Join(other, "moved")) == nil {
		t.Skip("there is no second mount")
	}
	_, err = vfs.Clone(left(t, "stopped"), vfs.Default, "data", dir)
	require.NoError(t, err)
	o, log := Options{FS: vfs.Default, Path: dir, Logger: zap.NewNop()}, filepath.Join(dir, memberDir, "wal")
	for _, convert := range []func(Options) error{
		func(o Options) error { return FromUpstream(t.Context(), o) },
		func(o Options) error { return ToUpstream(o, "3.7.0") },
	} {
		require.NoError(t, os.RemoveAll(other))
		require.NoError(t, os.CopyFS(other, os.DirFS(log)))
		require.NoError(t, os.RemoveAll(log))
		require.NoError(t, os.Symlink(other, log))
		require.ErrorContains(t, convert(o), log+" is a mount point")

		require.NoError(t, os.Remove(log))
		require.NoError(t, os.CopyFS(log, os.DirFS(other)))
		require.NoError(t, convert(o))
	}
}
