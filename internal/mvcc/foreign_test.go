package mvcc

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/internal/store"
)

func TestLoad_RefusesASegmentOfAnotherHistory(t *testing.T) {
	// write makes a store with one put, and returns the path of its segment.
	write := func(key, value string) string {
		dir := t.TempDir()
		s, err := store.Open(store.Options{FS: vfs.Default, Dir: dir})
		require.NoError(t, err)
		u, err := Load(s, 1, 1<<20)
		require.NoError(t, err)
		u.Put([]byte(key), []byte(value), 0)
		u.End()
		commit(t, s, u)
		require.NoError(t, s.Flush())
		require.NoError(t, s.Close())
		segments, err := filepath.Glob(filepath.Join(dir, "*"+segment.Suffix))
		require.NoError(t, err)
		require.Len(t, segments, 1)
		return segments[0]
	}
	for _, c := range []struct {
		key, value string
		refused    bool
	}{{"k", "v", false}, {"x", "v", true}, {"k", "longer", true}} {
		own := write("k", "v")
		require.NoError(t, os.Rename(write(c.key, c.value), own))
		s, err := store.Open(store.Options{FS: vfs.Default, Dir: filepath.Dir(own)})
		require.NoError(t, err)
		if _, err = Load(s, 2, 1<<20); c.refused {
			require.ErrorContains(t, err, own+" does not belong to this store")
		} else {
			require.NoError(t, err)
		}
		require.NoError(t, s.Close())
	}
}

// The tables of a running member were copied before a compaction, and its segments afterwards.
func TestLoad_RefusesASegmentThatIsNewerThanTheEntries(t *testing.T) {
	dir, copied := t.TempDir(), t.TempDir()
	s, err := store.Open(store.Options{FS: vfs.Default, Dir: dir})
	require.NoError(t, err)
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	put := func(key, value string) {
		u.Put([]byte(key), []byte(value), 0)
		u.End()
		commit(t, s, u)
		require.NoError(t, s.Flush())
	}
	put("a", "1")
	put("b", "1")
	require.NoError(t, os.CopyFS(copied, os.DirFS(dir)))
	put("a", "larger than the first value")
	compactAndSweep(t, s, u, 4)
	require.NoError(t, s.Defragment(t.Context(), nil))
	require.NoError(t, s.Close())
	segments, err := filepath.Glob(filepath.Join(dir, "*"+segment.Suffix))
	require.NoError(t, err)
	require.Len(t, segments, 1)
	rewritten := filepath.Join(copied, filepath.Base(segments[0]))
	require.NoError(t, os.Rename(segments[0], rewritten))

	s, err = store.Open(store.Options{FS: vfs.Default, Dir: copied})
	require.NoError(t, err)
	_, err = Load(s, 3, 1<<20)
	require.ErrorContains(t, err, rewritten+" is damaged: it lacks needed records")
	require.NoError(t, s.Close())
}
