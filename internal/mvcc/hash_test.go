package mvcc

import (
	"hash/crc32"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// Members of different versions compare their hashes, so the choice of the records at or below the compacted revision is fixed.
func TestHash_SelectsTheRecordsBelowTheCompaction(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	for _, key := range []string{"a", "b", "a"} { // revisions 2 to 4
		u.Put([]byte(key), nil, 0)
		u.End()
	}
	_, _, err = u.DeleteRange([]byte("a"), []byte("c"), nil)
	require.NoError(t, err)
	u.End()
	require.NoError(t, u.Compact(3))
	view := commit(t, s, u)

	for revision, hashed := range map[int64][]int64{
		4: {3, 4},       // the version of revision 2 is not live any more
		5: {2, 3, 4, 5}, // no key is left, so the versions count that were live at the compaction
	} {
		want := runningSum{sum: crc32.Checksum([]byte("key"), castagnoli)}
		records := s.Records(store.Revision{}, store.Revision{})
		for records.Next() {
			if slices.Contains(hashed, records.Revision().Main) {
				record, err := records.Value()
				require.NoError(t, err)
				want.add(records.Revision(), records.Tombstone(), record)
			}
		}
		require.NoError(t, records.Close())
		got, err := view.Hash(revision)
		require.NoError(t, err)
		require.Equal(t, want.sum, got.Hash, "revision %d", revision)
	}
}

// The hashes are those of upstream 3.6.17 and 3.7.1.
func TestHash_OfACompactionThatLeavesNoKey(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	u.Put([]byte("k"), []byte("v"), 0)
	u.End()
	require.NoError(t, u.Compact(2))
	_, _, err = u.DeleteRange([]byte("k"), nil, nil)
	require.NoError(t, err)
	u.End()
	got, err := commit(t, s, u).Hash(3)
	require.NoError(t, err)
	require.Equal(t, Hash{Hash: 1405952939, Revision: 3, Compacted: 2}, got)

	require.NoError(t, u.Compact(3))
	view, want := commit(t, s, u), Hash{Hash: 2962135447, Revision: 3, Compacted: 2, Disputed: true}
	for more := true; ; {
		got, err = view.Hash(3)
		require.NoError(t, err)
		require.Equal(t, want, got)
		if !more {
			return
		}
		b := s.NewBatch()
		more, err = u.Sweep(b, 100)
		require.NoError(t, err)
		require.NoError(t, b.Commit())
	}
}
