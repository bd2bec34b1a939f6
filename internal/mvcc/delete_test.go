package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// deleteKey deletes a key, and reports whether it existed.
func deleteKey(t testing.TB, u *Update, key string) bool {
	deleted, _, err := u.DeleteRange([]byte(key), nil, nil)
	require.NoError(t, err)
	return deleted == 1
}

// Deletions span many leaves, and some displace all epochs. Some begin in a tree with unpublished changes.
func TestDelete_KeepsTheCountsOfAllRevisions(t *testing.T) {
	const keys = 4 * epochLen
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	u.epochs.kept = 1
	r, live, history := rand.New(rand.NewPCG(3, 4)), make([]bool, keys), map[int64][]bool{}
	name := func(i int) []byte { return fmt.Appendf(nil, "%05d", i) }
	names := func(live []bool, lo, hi, step int) (list []string) {
		for i := lo; i < hi; i += step {
			if live[i] {
				list = append(list, string(name(i)))
			}
		}
		return list
	}
	var views []*View
	for round := range 12 {
		for _, i := range r.Perm(keys)[:keys>>r.IntN(3)] {
			u.Put(name(i), nil, 0)
			live[i] = true
		}
		if history[u.End()] = slices.Clone(live); round%2 == 0 {
			views = append(views, commit(t, s, u))
		}
		lo, hi, step := r.IntN(keys/4), keys-r.IntN(keys/2), max(1, round%3)
		want := names(live, lo, hi, step)
		if round%3 == 0 {
			deleted, _, err := u.DeleteRange(name(lo), name(hi), nil)
			require.NoError(t, err)
			require.EqualValues(t, len(want), deleted)
		} else {
			u.DeleteLeased(slices.Values(append(want, want[0], "missing")), len(want))
		}
		require.EqualValues(t, len(want), u.Pending())
		for i := lo; i < hi; i += step {
			live[i] = false
		}
		history[u.End()] = slices.Clone(live)
		views = append(views, commit(t, s, u))
	}
	for _, v := range views {
		for rev := max(2, v.Revision-3); rev <= v.Revision; rev++ {
			lo, hi := r.IntN(keys/2), keys-r.IntN(keys/2)
			want, span := len(names(history[rev], lo, hi, 1)), newSpan(name(lo), name(hi))
			require.Equal(t, want, v.count(span, rev), "at %d of %d", rev, v.Revision)
			require.Equal(t, want, len(v.collect(span, rev)), "at %d of %d", rev, v.Revision)
		}
	}
}

// The epochs and the garbage keep keys, and callers reuse their buffers.
func TestUpdate_CopiesTheKeysThatItKeeps(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	loaded, written := []byte("loaded"), []byte("written")
	u.insertVersion(view(loaded), newVersion(store.Revision{Main: 1}, 0, 0, 0))
	u.Put(written, nil, 0)
	_, _, err = u.DeleteRange(written, nil, nil)
	require.NoError(t, err)
	clear(loaded)
	clear(written)
	require.Equal(t, []change{{"written", 2, 1}, {"written", 2, -1}}, u.epochs.open)
	require.Equal(t, "loaded", u.garbage.tombstones.pop().key)
	require.Equal(t, "written", u.garbage.tombstones.pop().key)
}
