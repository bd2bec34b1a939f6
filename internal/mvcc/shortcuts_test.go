package mvcc

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
)

func TestShortcuts_FindTheVersionOfAPlainSearch(t *testing.T) {
	const versions = 20_000
	r := rand.New(rand.NewPCG(5, 6))
	var s shortcuts
	heads := []*version{made(1)}
	for i := range versions {
		heads = append(heads, over(heads[i], heads[i].main+r.Int64N(3), 1, r.Int64N(2))) // an entry may change a key twice
		if i%10 == 0 {
			head := heads[max(0, i-r.IntN(2000))] // as in an old view
			for _, main := range []int64{r.Int64N(head.main + 1), head.main - 800} {
				require.True(t, head.at(main) == s.at("k", head, main), "%d from %d", main, head.main)
			}
		}
	}
	require.LessOrEqual(t, len(s.get("k")), versions/shortcutStep)
}

// withVersions returns a view in which the key "k" was written in each revision from 2 to n+1.
func withVersions(t testing.TB, n int) (v *View, compact func(revision int64)) {
	s, u := withKeys(t, 0)
	for range n {
		u.Put([]byte("k"), nil, 0)
		u.End()
	}
	return commit(t, s, u), func(revision int64) {
		require.NoError(t, u.Compact(revision))
		commit(t, s, u)
		b := s.NewBatch()
		sweep(t, u, b)
		require.NoError(t, b.Commit())
	}
}

// previousOf returns the record that the change of a revision has replaced.
func previousOf(t testing.TB, v *View, revision int64) (record []byte) {
	_, err := v.Changes(revision, 1, 1, allKeys, func(c *Change) (_ bool, err error) {
		record, err = v.Previous(c, nil)
		return false, err
	})
	require.NoError(t, err)
	return record
}

func TestShortcuts_ServeReadsUntilASweep(t *testing.T) {
	v, compact := withVersions(t, 16*shortcutStep)
	previousOf(t, v, 3)
	middle := v.get("k", 8*shortcutStep)
	older := middle.older.Swap(nil) // a search from the newest version would end here
	want := newKeyValue([]byte("k"), 2, 9, 8, nil, 0)
	require.Equal(t, want, previousOf(t, v, 10))
	for _, r := range []*etcdserverpb.RangeRequest{everything(9), {Key: []byte("k"), Revision: 9}} {
		require.Equal(t, [][]byte{want}, must(v.Range(r)).KVs)
	}
	middle.older.Store(older)
	compact(middle.main)
	kept := v.keyspace.shortcuts.get("k")
	require.NotEmpty(t, kept)
	require.Greater(t, kept[len(kept)-1].main, middle.main)
	compact(v.Revision)
	require.Empty(t, v.keyspace.shortcuts.get("k"))
}

// Until the sweep, a hash looks for the live version of each record below the compacted revision.
func TestShortcuts_ServeTheHash(t *testing.T) {
	v, _ := withVersions(t, 16*shortcutStep)
	unswept := *v
	unswept.Compacted = 9
	want, err := unswept.Hash(9)
	require.NoError(t, err)
	unswept.get("k", 8*shortcutStep).older.Store(nil) // a search from the newest version would end here
	got, err := unswept.Hash(9)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// BenchmarkOldVersion reads random versions of a key that has a million.
func BenchmarkOldVersion(b *testing.B) {
	v, _ := withVersions(b, 1_000_000)
	r := rand.New(rand.NewPCG(1, 2))
	for b.Loop() {
		must(v.Range(&etcdserverpb.RangeRequest{Key: []byte("k"), Revision: 1 + r.Int64N(v.Revision), KeysOnly: true}))
	}
}
