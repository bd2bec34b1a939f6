package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// history is a keyspace to which changes can be added.
type history struct {
	t      *testing.T
	store  *store.Store
	update *mvcc.Update
	view   *mvcc.View
}

func newHistory(t *testing.T) *history {
	t.Helper()
	s, err := store.Open(store.Options{FS: disk.New(), Dir: "store"})
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	u, err := mvcc.Load(s, 1, 1<<10)
	require.NoError(t, err)
	return &history{t, s, u, u.Publish()}
}

// change is one revision. A key with an empty value is deleted.
type change struct{ pairs []string }

func (h *history) add(changes ...change) *history {
	b := h.store.NewBatch()
	for _, c := range changes {
		for i := 0; i < len(c.pairs); i += 2 {
			if c.pairs[i+1] == "" {
				_, _, err := h.update.DeleteRange([]byte(c.pairs[i]), nil, nil)
				require.NoError(h.t, err)
			} else {
				h.update.Put([]byte(c.pairs[i]), []byte(c.pairs[i+1]), 0)
			}
		}
		h.update.End()
	}
	h.update.Save(b)
	require.NoError(h.t, b.Commit())
	h.view = h.update.Publish()
	return h
}

// compact compacts the history at a revision, and runs at most steps slices of the sweep.
func (h *history) compact(revision int64, steps int) *history {
	require.NoError(h.t, h.update.Compact(revision))
	h.add()
	for more := true; more && steps > 0; steps-- {
		b := h.store.NewBatch()
		var err error
		more, err = h.update.Sweep(b, 3)
		require.NoError(h.t, err)
		require.NoError(h.t, b.Commit())
	}
	h.view = h.update.Publish()
	return h
}

func (h *history) past() *past {
	return &past{store: h.store, revision: h.view.Revision, compacted: h.view.Compacted}
}

// puts are changes of one key each.
func puts(pairs ...string) (all []change) {
	for pair := range slices.Chunk(pairs, 2) {
		all = append(all, change{pair})
	}
	return all
}

const swept = 1 << 30 // steps to the end

func TestInstall_RefusesTheStateOfAnotherHistory(t *testing.T) {
	old := puts("a", "1", "b", "2", "c", "3") // revisions 2 to 4
	for name, c := range map[string]struct {
		next      []change
		compacted int64 // in next
		forked    bool
	}{
		"the same":                     {next: old},
		"more":                         {next: slices.Concat(old, puts("d", "4", "a", "5"))},
		"changed since":                {next: slices.Concat(old, puts("c", "", "b", "6", "a", ""))},
		"changed since, and compacted": {next: slices.Concat(old, puts("c", "", "b", "6", "a", "")), compacted: 7},
		"fewer revisions":              {next: old[:2], forked: true},
		"another value":                {next: puts("a", "1", "b", "2", "c", "x", "d", "4"), forked: true},
		"another value, and compacted": {next: puts("a", "1", "b", "2", "c", "x", "d", "4"), compacted: 5, forked: true},
		"another key":                  {next: puts("a", "1", "b", "2", "x", "3", "d", "4"), forked: true},
		"another key, and compacted":   {next: puts("a", "1", "b", "2", "x", "3", "d", "4"), compacted: 5, forked: true},
		"a deletion":                   {next: puts("a", "1", "b", "2", "b", "", "d", "4"), forked: true},
		"a change that is absent":      {next: puts("a", "1", "c", "2", "b", "3", "c", "4"), forked: true},
	} {
		t.Run(name, func(t *testing.T) {
			next := newHistory(t).add(c.next...)
			if c.compacted > 0 {
				next.compact(c.compacted, swept)
			}
			err := descends(next.past(), newHistory(t).add(old...).past())
			if !c.forked {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrForked)
		})
	}
}

// Compacted revisions cannot be compared. But a key that still exists has existed since its
// creation.
func TestInstall_RefusesAnotherHistoryThatWasCompactedHere(t *testing.T) {
	old := newHistory(t).add(puts("a", "1", "b", "2", "b", "3", "b", "4")...).compact(5, swept)
	next := newHistory(t).add(puts("a", "1", "x", "2", "b", "3", "b", "4")...).compact(5, swept)
	require.ErrorIs(t, descends(next.past(), old.past()), ErrForked)
}

// Members compact at the same revisions, and sweep at different times.
func TestInstall_AcceptsStatesOfItsOwnHistory(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 1))
		old, next := newHistory(t), newHistory(t)
		both := []*history{old, next}
		other := newHistory(t)
		for i := range 60 {
			if i == 30 {
				both = both[1:] // old gets no more changes
			}
			var c change
			for _, key := range rng.Perm(6)[:1+rng.IntN(3)] {
				value := fmt.Sprint(i)
				if rng.IntN(3) == 0 {
					value = ""
				}
				c.pairs = append(c.pairs, fmt.Sprint(key), value)
			}
			for _, h := range both {
				h.add(c)
			}
			other.add(change{[]string{c.pairs[0], "other"}})
			if revision := next.view.Revision - rng.Int64N(20); rng.IntN(6) == 0 && revision > next.view.Compacted {
				for _, h := range both {
					h.compact(revision, rng.IntN(6))
				}
			}
		}
		require.NoError(t, descends(next.past(), old.past()), "seed %d", seed)
		require.ErrorIs(t, descends(other.past(), old.past()), ErrForked, "seed %d", seed)
	}
}

func TestInstall_ReadsFewRecordsOfManyKeys(t *testing.T) {
	var changes []change
	for i := range 20_000 {
		changes = append(changes, change{[]string{fmt.Sprintf("key-%05d", i), "v"}})
	}
	old, next := newHistory(t).add(changes...), newHistory(t).add(changes...).add(puts("key-00001", "new")...)
	for name, compacted := range map[string]int64{"whole": 0, "compacted": next.view.Revision} {
		if compacted > 0 {
			next.compact(compacted, swept)
		}
		from, to := next.past(), old.past()
		require.NoError(t, descends(from, to), name)
		require.LessOrEqual(t, from.read, 3*comparedRecords, name)
		require.LessOrEqual(t, to.read, 3*comparedRecords, name)
		require.GreaterOrEqual(t, from.read, comparedRecords, name)
	}
}
