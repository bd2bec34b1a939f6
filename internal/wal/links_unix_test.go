//go:build unix

package wal

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// linkedLogs returns the options of a closed log with several segments, and those of a copy that consists of hard links.
func linkedLogs(t *testing.T) (original, linked Options, last uint64) {
	original = Options{FS: vfs.Default, Dir: t.TempDir(), SegmentBytes: 4096}
	l, err := Create(original, Position{}, nil)
	require.NoError(t, err)
	appendUntil(t, l, 3)
	require.NoError(t, l.Close())
	linked = original
	linked.Dir = t.TempDir()
	for name := range filesOf(t, original.Dir) {
		require.NoError(t, os.Link(filepath.Join(original.Dir, name), filepath.Join(linked.Dir, name)))
	}
	return original, linked, l.Last().Index
}

// appendUntil appends committed entries until a segment is active.
func appendUntil(t *testing.T, l *Log, segment uint64) {
	for l.header.id < segment {
		next := l.Last().Index + 1
		appendSynced(t, l, Batch{Entries: entries(next, next+20, 1), HardState: hard(1, 0, next+20)})
	}
}

func filesOf(t *testing.T, dir string) map[string][]byte {
	names, err := vfs.Default.List(dir)
	require.NoError(t, err)
	files := map[string][]byte{}
	for _, name := range names {
		files[name], err = os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
	}
	return files
}

func TestOpen_LeavesACopyOfHardLinksUnchanged(t *testing.T) {
	original, linked, last := linkedLogs(t)
	before := filesOf(t, linked.Dir)
	l, r, err := Open(original)
	require.NoError(t, err)
	require.Len(t, r.Entries, int(last))
	for segment := uint64(4); segment < 8; segment++ { // released segments are reused
		appendUntil(t, l, segment)
		require.NoError(t, l.Release(l.Last().Index))
		require.NoError(t, l.Prepare())
	}
	require.NoError(t, l.Close())
	require.Equal(t, before, filesOf(t, linked.Dir))
}

// noRename is a disk that cannot rename.
type noRename struct{ vfs.FS }

func (noRename) Rename(string, string) error { return syscall.ENOSPC }

func TestOpen_RefusesHardLinksThatItCannotReplace(t *testing.T) {
	original, linked, _ := linkedLogs(t)
	original.FS = noRename{original.FS}
	_, _, err := Open(original)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorContains(t, err, segmentName(3)+", which has further hard links")
	require.Equal(t, filesOf(t, linked.Dir), filesOf(t, original.Dir))
}
