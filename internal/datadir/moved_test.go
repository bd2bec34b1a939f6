package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

// contents returns the files below a directory, by their paths.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all[path] = string(content)
		return err
	}))
	return all
}

// An operator has forgotten to stop the member before a restore.
func TestClose_WritesNothingIntoADirectoryThatHasTakenThePath(t *testing.T) {
	for name, moved := range map[string]string{"the data directory": "", "its member folder": homeDir} {
		t.Run(name, func(t *testing.T) {
			dir, restored, aside := filepath.Join(t.TempDir(), "data"), t.TempDir(), t.TempDir()
			openAndClose(t, onDisk(restored))
			d, err := Open(onDisk(dir))
			require.NoError(t, err)
			fillLog(t, d, 1, 5)
			b := d.Store().NewBatch()
			b.SetApplied(d.Applied)
			require.NoError(t, b.Commit())

			require.NoError(t, os.RemoveAll(filepath.Join(aside, moved)))
			require.NoError(t, os.Rename(filepath.Join(dir, moved), filepath.Join(aside, moved)))
			require.NoError(t, os.Rename(filepath.Join(restored, moved), filepath.Join(dir, moved)))
			before := contents(t, filepath.Join(dir, homeDir))
			require.NoError(t, d.Log.Close())
			require.ErrorContains(t, d.Close(), errMoved.Error())
			require.Equal(t, before, contents(t, filepath.Join(dir, homeDir)))

			d, err = Open(onDisk(aside))
			require.NoError(t, err)
			require.Len(t, d.Recovered.Entries, 5)
			require.NoError(t, d.Log.Close())
			require.NoError(t, d.Close())
		})
	}
}

func TestAnchoredFS_RefusesEachPathAfterADirectoryWasReplaced(t *testing.T) {
	dir := t.TempDir()
	a := &anchoredFS{FS: vfs.Default}
	a.anchor(dir)
	defer a.release()
	require.NoError(t, a.MkdirAll(dir, 0o700))
	require.NoError(t, os.Remove(dir))
	require.NoError(t, os.Mkdir(dir, 0o700))

	name := filepath.Join(dir, "file")
	only := func(_ any, err error) error { return err }
	for i, err := range []error{
		only(a.Create(name, "")), only(a.Open(name)), only(a.OpenReadWrite(name, "")), only(a.OpenDir(dir)), only(a.ReuseForWrite(name, name, "")),
		only(a.List(dir)), a.Link(name, name), a.Rename(name, name), a.Remove(name), a.RemoveAll(name), a.MkdirAll(name, 0o700),
	} {
		require.ErrorIs(t, err, errMoved, i)
	}
}

func TestOpen_KeepsTheFilesOfAnOperator(t *testing.T) {
	o := onDisk(t.TempDir())
	openAndClose(t, o)
	kept := map[string]bool{"store-1.bak": true, "store-backup.db": true, "copy-of-store": true, "store-2-7-1": false, "store-2-7-2.db": false, "copy-3": false}
	for name := range kept {
		require.NoError(t, os.Mkdir(filepath.Join(o.Path, homeDir, name), 0o700))
	}
	openAndClose(t, o)
	for name, want := range kept {
		_, err := os.Stat(filepath.Join(o.Path, homeDir, name))
		require.Equal(t, want, err == nil, name)
	}
}

// The log of the old cluster fits a store that was restored without --wal-dir.
func TestOpen_RefusesASecondLog(t *testing.T) {
	old, restored := onDisk(t.TempDir()), onDisk(t.TempDir())
	old.Log = t.TempDir()
	d, err := Open(old)
	require.NoError(t, err)
	require.NoError(t, d.Log.Reset(wal.Position{Index: 900, Term: 1})) // the restored store would look outdated, too
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	openAndClose(t, restored)

	restored.Log = old.Log
	_, err = Open(restored)
	require.ErrorContains(t, err, "have different logs")

	restored.Log = t.TempDir()
	require.NoError(t, os.CopyFS(restored.Log, os.DirFS(LogPath(vfs.Default, restored.Path, ""))))
	openAndClose(t, restored)
}

func TestOpen_RepeatsAnInterruptedFirstStartWithAnotherLog(t *testing.T) {
	o := onDisk(t.TempDir())
	d, err := Open(o)
	require.NoError(t, err)
	fillLog(t, d, 1, 5) // so that the logs differ
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	home := filepath.Join(o.Path, homeDir)
	require.NoError(t, os.Remove(filepath.Join(home, currentFile)))
	require.NoError(t, os.WriteFile(filepath.Join(home, bootstrappingFile), []byte(filepath.Join(home, logDir)+"\n"), 0o600))

	o.Log = t.TempDir()
	openAndClose(t, o)
}

func TestOpen_RefusesTheOldLogAfterARestoreWithAnotherWALDir(t *testing.T) {
	old, restored := onDisk(t.TempDir()), onDisk(t.TempDir())
	old.Log, restored.Log = t.TempDir(), t.TempDir()
	openAndClose(t, old)
	restored.Begin = func() (Beginning, error) {
		begin, err := old.Begin()
		begin.Fill = func(*store.Store) (store.Applied, error) { return store.Applied{Index: 1, Term: 1}, nil }
		return begin, err
	}
	openAndClose(t, restored)

	restored.Log = old.Log
	_, err := Open(restored)
	require.ErrorContains(t, err, "have different logs")
}

func TestOpen_AcceptsACopyWithAnOlderCopyOfTheLog(t *testing.T) {
	original, copied := onDisk(t.TempDir()), onDisk(t.TempDir())
	original.Log, copied.Log = t.TempDir(), t.TempDir()
	openAndClose(t, original)
	require.NoError(t, os.CopyFS(copied.Path, os.DirFS(original.Path)))
	require.NoError(t, os.CopyFS(copied.Log, os.DirFS(original.Log)))
	d, err := Open(original)
	require.NoError(t, err)
	fillLog(t, d, 1, 5)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	openAndClose(t, copied)
}
