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
		want := crc32.New(castagnoli)
		want.Write([]byte("key"))
		records := s.Records(store.Revision{}, store.Revision{})
		for records.Next() {
			if slices.Contains(hashed, records.Revision().Main) {
				record, err := records.Value()
				require.NoError(t, err)
				hashRecord(want, nil, records.Revision(), records.Tombstone(), record)
			}
		}
		require.NoError(t, records.Close())
		got, err := view.Hash(revision)
		require.NoError(t, err)
		require.Equal(t, want.Sum32(), got.Hash, "revision %d", revision)
	}
}
