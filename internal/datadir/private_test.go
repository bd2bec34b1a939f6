//go:build unix

package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

// Directories that were made beforehand, with the usual mode.
func TestOpen_DataIsReadableByItsOwnerOnly(t *testing.T) {
	top := t.TempDir()
	require.NoError(t, os.Chmod(top, 0o755))
	data, log := filepath.Join(top, "data"), filepath.Join(top, "log")
	for _, dir := range []string{data, log, filepath.Join(data, "member")} {
		require.NoError(t, os.Mkdir(dir, 0o755))
		require.NoError(t, os.Chmod(dir, 0o755))
	}
	d, err := Open(Options{FS: vfs.Default, Path: data, Log: log, WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20},
		Begin: NewCluster(1, []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}})})
	require.NoError(t, err)
	require.Len(t, d.Warnings(), 1)
	require.Contains(t, d.Warnings()[0], `data" exist, but the permission is "drwxr-xr-x"`)
	b := d.Store().NewBatch()
	b.SetApplied(store.Applied{Index: 1, Term: 1, Revision: 1})
	require.NoError(t, b.Commit())
	_, err = d.Checkpoint()
	require.NoError(t, err)
	require.NoError(t, d.Log.Prepare())
	files := 0
	require.NoError(t, filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the engine deletes old files in its own time
		}
		require.NoError(t, err)
		switch {
		case path == top || path == data:
		case e.IsDir():
			require.EqualValues(t, 0o700, info.Mode().Perm(), path)
		case info.Size() > 0:
			files++
			require.EqualValues(t, 0o600, info.Mode().Perm(), path)
		}
		return nil
	}))
	require.Greater(t, files, 6)
	require.NoError(t, d.Log.Close())
	require.NoError(t, d.Close())
}

func TestOpen_LeavesAWrongLogDirectoryAsItIs(t *testing.T) {
	top := t.TempDir()
	members := []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}, {ID: 2, PeerURLs: []string{"http://127.0.0.1:2"}}}
	start := func(data, log string, self uint64) error {
		d, err := Open(Options{FS: vfs.Default, Path: filepath.Join(top, data), Log: filepath.Join(top, log),
			WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20}, Begin: NewCluster(self, members)})
		if err != nil {
			return err
		}
		return errors.Join(d.Log.Close(), d.Close())
	}
	require.NoError(t, start("data", "log", 1))
	require.NoError(t, start("other data", "other log", 2))
	require.NoError(t, os.Mkdir(filepath.Join(top, "no log"), 0o700))
	for _, wrong := range []string{"other log", "no log"} {
		dir := filepath.Join(top, wrong)
		temporary := filepath.Join(dir, "0.tmp")
		require.NoError(t, errors.Join(os.Chmod(dir, 0o755), os.WriteFile(temporary, nil, 0o600)))
		require.Error(t, start("data", wrong, 1))
		info, err := os.Stat(dir)
		require.NoError(t, err)
		require.EqualValues(t, 0o755, info.Mode().Perm(), wrong)
		require.FileExists(t, temporary)
	}
}

// A process may have two members, and name the directory of one of them in two ways.
func TestOpen_DirectoryWithTwoNamesIsInUse(t *testing.T) {
	top := t.TempDir()
	t.Chdir(top)
	require.NoError(t, os.Symlink("data", "link"))
	o := Options{FS: vfs.Default, Path: filepath.Join(top, "data"), WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20},
		Begin: NewCluster(1, []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}})}
	d, err := Open(o)
	require.NoError(t, err)
	for _, name := range []string{o.Path, "data", "link", filepath.Join(top, "link")} {
		again := o
		again.Path = name
		_, err := Open(again)
		require.ErrorIs(t, err, ErrInUse, name)
	}
	require.NoError(t, d.Log.Close())
	require.NoError(t, d.Close())
}
