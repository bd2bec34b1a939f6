package wal

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// Open with SkipTo returns the end of what it returns without.
func TestOpen_SkipTo(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		fs := disk.New()
		l, err := Create(testOptions(fs), Position{}, nil)
		require.NoError(t, err)
		next, term, commit := uint64(1), uint64(1), uint64(0)
		for range 60 {
			if random.IntN(5) == 0 { // a new leader replaces entries
				term++
				next = commit + 1 + random.Uint64N(next-commit)
			}
			es := entries(next, next+random.Uint64N(4), term)
			next = es[len(es)-1].GetIndex() + 1
			if random.IntN(2) == 0 {
				commit += random.Uint64N(next - commit)
			}
			appendSynced(t, l, Batch{Entries: es, HardState: hard(term, 1, commit)})
		}
		if seed%2 == 0 {
			require.NoError(t, l.Release(commit/2))
		}
		require.NoError(t, l.Close())
		all := openSkipping(t, fs, 0)
		for skip := range next + 1 {
			from, prev := 0, all.Prev
			for from < len(all.Entries) && all.Entries[from].GetIndex() <= skip {
				prev = Position{Index: all.Entries[from].GetIndex(), Term: all.Entries[from].GetTerm()}
				from++
			}
			some := openSkipping(t, fs, skip)
			require.Equal(t, prev, some.Prev, "seed %d, skip %d", seed, skip)
			require.Equal(t, describeAll(all.Entries[from:]), describeAll(some.Entries), "seed %d, skip %d", seed, skip)
			require.Equal(t, all.HardState, some.HardState)
		}
	}
}

func openSkipping(t *testing.T, fs *disk.FS, to uint64) *Recovered {
	t.Helper()
	o := testOptions(fs)
	o.SkipTo = to
	l, r, err := Open(o)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return r
}
