package mvcc

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// told is a copy of a Change.
type told struct {
	main, sub int64
	tombstone bool
	key       string
	record    string
	previous  string
}

func tell(t *testing.T, v *View, c *Change) told {
	t.Helper()
	before, err := v.Previous(c, nil)
	require.NoError(t, err)
	return told{c.Revision.Main, c.Revision.Sub, c.Tombstone, string([]byte(c.Key())), string(c.Record), string(before)}
}

func allKeys(string) bool { return true }

func ignoreChange(*Change) (bool, error) { return true, nil }

// walk reads the changes since revision from in short calls of Changes. No call may
// split a revision.
func walk(t *testing.T, v *View, from int64, r *rand.Rand) (all []told) {
	t.Helper()
	for from <= v.Revision {
		left := r.IntN(10)
		next, err := v.Changes(from, 1+r.IntN(20), 1+r.IntN(1000), allKeys, func(c *Change) (bool, error) {
			all = append(all, tell(t, v, c))
			left--
			return left > 0, nil
		})
		require.NoError(t, err)
		require.Greater(t, next, from)
		if len(all) > 0 {
			require.Less(t, all[len(all)-1].main, next)
		}
		from = next
	}
	return all
}

// Changes returns what the updates have changed, with the previous values, from the
// compacted revision on.
func TestChanges_AreThoseOfTheUpdates(t *testing.T) {
	for seed := range uint64(5) {
		r := rand.New(rand.NewPCG(seed, 9))
		s := open(t, disk.New())
		u, err := Load(s, 1, 1<<12)
		require.NoError(t, err)
		var made []told
		var view *View
		for range 400 {
			for range 1 + r.IntN(5) {
				for range 1 + r.IntN(3) {
					key := fmt.Appendf(nil, "k%d", r.IntN(20))
					if r.IntN(3) == 0 {
						_, _, err := u.DeleteRange(key, fmt.Appendf(nil, "k%d", r.IntN(20)), nil)
						require.NoError(t, err)
					} else {
						u.Put(key, fmt.Append(nil, r.Uint64()), 0)
					}
				}
				u.End()
			}
			view = commit(t, s, u)
			changes := u.Changes()
			for i := range changes {
				made = append(made, tell(t, view, &changes[i]))
			}
			if r.IntN(20) == 0 {
				c := max(view.Compacted+1, view.Revision-int64(r.IntN(60)))
				require.NoError(t, u.Compact(c))
				commit(t, s, u)
				for more := true; more; {
					b := s.NewBatch()
					more, err = u.Sweep(b, 50)
					require.NoError(t, err)
					require.NoError(t, b.Commit())
				}
				view = commit(t, s, u)
			}
			from := max(view.Compacted, view.Revision-int64(r.IntN(100)))
			if from <= 0 {
				continue
			}
			read := walk(t, view, from, r)
			var want []told
			for _, one := range made {
				if one.main < from {
					continue
				}
				if one.main-1 < view.Compacted {
					one.previous = ""
				}
				want = append(want, one)
			}
			if from == view.Compacted {
				// A change that another one of the same revision has replaced is
				// gone.
				want, read = atLast(want, from), atLast(read, from)
			}
			require.Equal(t, want, read, "seed %d, from %d", seed, from)
			checkAgenda(t, view, from, want, r)
		}
		if view.Compacted > 1 {
			_, err = view.Changes(view.Compacted-1, 10, 10, allKeys, ignoreChange)
			require.ErrorIs(t, err, errs.Compacted)
		}
		require.NoError(t, s.Close())
	}
}

// atLast removes the changes of a revision that a later change of the same revision
// has replaced.
func atLast(all []told, revision int64) (kept []told) {
	last := map[string]int64{}
	for _, one := range all {
		if one.main == revision {
			last[one.key] = one.sub
		}
	}
	for _, one := range all {
		if one.main != revision || last[one.key] == one.sub {
			kept = append(kept, one)
		}
	}
	return kept
}

// A deletion at the compacted revision is kept, so that a watcher can begin there.
// Repeated sweeps do not delete it.
func TestSweep_KeepsDeletionsAtTheCompactedRevision(t *testing.T) {
	s := open(t, disk.New())
	u, err := Load(s, 1, 1<<12)
	require.NoError(t, err)
	u.Put([]byte("k"), []byte("v"), 0)
	u.End() // 2
	_, _, err = u.DeleteRange([]byte("k"), nil, nil)
	require.NoError(t, err)
	require.Equal(t, int64(3), u.End())
	commit(t, s, u)
	require.NoError(t, u.Compact(3))
	view := commit(t, s, u)
	for range 20 {
		b := s.NewBatch()
		_, err = u.Sweep(b, 50)
		require.NoError(t, err)
		require.NoError(t, b.Commit())
	}
	var seen []told
	_, err = view.Changes(3, 10, 1000, allKeys, func(c *Change) (bool, error) {
		seen = append(seen, tell(t, view, c))
		return true, nil
	})
	require.NoError(t, err)
	require.Len(t, seen, 1)
	require.True(t, seen[0].tombstone)
	require.Equal(t, "k", seen[0].key)
	require.NoError(t, s.Close())
}

func TestPrevious_ReadsIntoTheBufferAndCachesNothing(t *testing.T) {
	s := open(t, disk.New())
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	u.Put([]byte("k"), []byte("old"), 0)
	u.End()
	commit(t, s, u)
	old := u.Changes()[0].Record
	u, err = Load(s, 2, 1<<20) // with an empty cache
	require.NoError(t, err)
	u.Put([]byte("k"), []byte("new"), 0)
	u.End()
	view := commit(t, s, u)

	cached, buf := view.keyspace.cache.bytes(), make([]byte, len(old))
	record, err := view.Previous(&u.Changes()[0], buf)
	require.NoError(t, err)
	require.Equal(t, old, record)
	require.Equal(t, old, buf)
	require.Equal(t, cached, view.keyspace.cache.bytes())
	require.NoError(t, s.Close())
}

// Only a sweep explains a missing record. Otherwise the store is damaged, and that must not look like a compaction.
func TestPrevious_ReportsALostRecord(t *testing.T) {
	s, _ := withKeys(t, 1)
	u, err := Load(s, 2, 1<<20) // with an empty cache
	require.NoError(t, err)
	deleteKeys(t, u, 0, 1)
	view := commit(t, s, u)
	view.keyspace.store, _ = withKeys(t, 0)
	_, err = view.Previous(&u.Changes()[0], nil)
	require.ErrorIs(t, err, store.ErrNotFound)
}
