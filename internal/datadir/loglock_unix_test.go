//go:build unix

package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

func TestOpen_RefusesTheLogOfARunningMember(t *testing.T) {
	own, copied, log := t.TempDir(), t.TempDir(), t.TempDir()
	open := func(path string) (*Data, error) {
		return Open(Options{
			FS: vfs.Default, Path: path, Log: log, WAL: wal.Options{SegmentBytes: 1 << 20},
			Begin: NewCluster(1, []member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}),
		})
	}
	run := func(path string, meanwhile func()) {
		d, err := open(path)
		require.NoError(t, err)
		meanwhile()
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	}
	run(own, func() {})
	require.NoError(t, os.CopyFS(copied, os.DirFS(own)))
	run(own, func() {
		_, err := open(copied)
		require.ErrorIs(t, err, ErrInUse)
		require.ErrorContains(t, err, log)
	})
	run(copied, func() {})
}

// inEachLayout runs test with the folder of the member's files: that of this version, and that of the first release.
func inEachLayout(t *testing.T, test func(t *testing.T, home string)) {
	t.Run("present layout", func(t *testing.T) { test(t, homeDir) })
	t.Run("released layout", func(t *testing.T) { test(t, "") })
}

// afterFailedStart returns a data directory with a failed first start, and a new one with the same directory for the log.
func afterFailedStart(t *testing.T, home string) (failed, other Options) {
	failed, other = onDisk(t.TempDir()), onDisk(t.TempDir())
	failed.Log = t.TempDir()
	other.Log = failed.Log
	home = filepath.Join(failed.Path, home)
	require.NoError(t, os.MkdirAll(home, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(home, bootstrappingFile), []byte(failed.Log+"\n"), 0o600))
	return failed, other
}

func TestOpen_KeepsTheLogOfARestore(t *testing.T) {
	inEachLayout(t, func(t *testing.T, home string) {
		failed, other := afterFailedStart(t, home)
		other.Begin = func() (Beginning, error) {
			return Beginning{Self: 1, ClusterID: 1, Fill: func(*store.Store) (store.Applied, error) { return store.Applied{Index: 1, Term: 1}, nil }}, nil
		}
		openAndClose(t, other)
		_, err := Open(failed)
		require.ErrorContains(t, err, "holds a log but current is missing")
		openAndClose(t, other)
	})
}

func TestOpen_KeepsALogThatAnotherDirectoryHasTakenOver(t *testing.T) {
	inEachLayout(t, func(t *testing.T, home string) {
		failed, other := afterFailedStart(t, home)
		d, err := Open(other)
		require.NoError(t, err)
		_, err = Open(failed)
		require.ErrorIs(t, err, ErrInUse)
		fillLog(t, d, 2, 5)
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))

		_, err = Open(failed)
		require.ErrorContains(t, err, "holds a log but current is missing")
		log, err := wal.Read(vfs.Default, other.Log)
		require.NoError(t, err)
		require.Equal(t, 5, log.Len)

		segments, err := filepath.Glob(filepath.Join(other.Log, "*.*"))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(segments[0], []byte("damaged"), 0o600))
		_, err = Open(failed)
		require.ErrorContains(t, err, "holds a log but current is missing")
	})
}

func TestOpen_LocksTheLogOfARepeatedFirstStart(t *testing.T) {
	inEachLayout(t, func(t *testing.T, home string) {
		failed, _ := afterFailedStart(t, home)
		require.NoError(t, os.Remove(failed.Log)) // a missing directory cannot be locked until the start has created it
		d, err := Open(failed)
		require.NoError(t, err)
		_, ok := lockDirectory(failed.Log)
		require.False(t, ok)
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	})
}
