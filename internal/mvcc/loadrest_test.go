package mvcc

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// unevenHistory writes puts and deletes in several pieces, with a compaction that is swept in part. It returns the
// revisions from that compaction on.
func unevenHistory(t *testing.T, s *store.Store, r *rand.Rand) (revisions []int64) {
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	for i := range 200 {
		for range r.IntN(8) {
			deleteKey(t, u, fmt.Sprint("key/", r.IntN(400)))
		}
		for range 1 + r.IntN(30) {
			u.Put(fmt.Append(nil, "key/", r.IntN(400)), make([]byte, r.IntN(50)), r.Int64N(3))
		}
		revisions = append(revisions, u.End())
		if commit(t, s, u); i%20 == 0 {
			u.revision += loadPiece
		}
	}
	u.SkipHashes()
	require.NoError(t, u.Compact(revisions[50]))
	commit(t, s, u)
	b := s.NewBatch()
	_, err = u.Sweep(b, 300+r.IntN(500))
	require.NoError(t, err)
	require.NoError(t, b.Commit())
	return revisions[50:]
}

// describe returns the leases and all versions of a loaded index, and its counts and sizes at the revisions.
func describe(t *testing.T, u *Update, revisions []int64) []string {
	lines := []string{fmt.Sprint(u.Moves(), u.garbage.written, len(u.garbage.compactions))}
	v := u.Publish()
	check(t, v.tree)
	for i := range 400 {
		for one := v.tree.get(fmt.Sprint("key/", i)); one != nil; one = one.older.Load() {
			lines = append(lines, fmt.Sprint(i, one.revision(), one.create, one.count, one.size, one.lease()))
		}
	}
	for _, rev := range revisions {
		count, err := countAt(v, rev)
		require.NoError(t, err)
		lines = append(lines, fmt.Sprint(rev, count, u.Compact(rev), u.InUse()))
	}
	return lines
}

func TestLoadContext_SpareBytesDoNotChangeTheIndex(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	for seed := range uint64(4) {
		s, r := open(t, disk.New()), rand.New(rand.NewPCG(seed, 1))
		revisions := unevenHistory(t, s, r)
		whole, err := Load(s, slices.Max(revisions), 0)
		require.NoError(t, err)
		want := describe(t, whole, revisions)
		for spare := int64(0); spare < 2<<20; spare += 200 + r.Int64N(2*spare+1) {
			u, err := LoadContext(t.Context(), s, slices.Max(revisions), 0, spare)
			require.NoError(t, err)
			require.Equal(t, want, describe(t, u, revisions), "seed %d, %d spare bytes", seed, spare)
		}
		require.NoError(t, s.Close())
	}
}

// The pages have a copy of the key for each version, but the index has only one.
func TestLoadContext_KeepsToItsSpareBytes(t *testing.T) {
	const versions, keyBytes, spare = 5000, 4000, 1 << 20
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	for range versions {
		u.Put(make([]byte, keyBytes), nil, 0)
		u.End()
	}
	revision := commit(t, s, u).Revision
	require.NoError(t, s.Flush())
	allocated := func(spare int64) int64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := LoadContext(t.Context(), s, revision, 0, spare)
		require.NoError(t, err)
		runtime.ReadMemStats(&after)
		return int64(after.TotalAlloc - before.TotalAlloc)
	}
	// In some builds, the engine's blocks are on the Go heap. Then a cold cache or background work adds to a sample.
	least := func(spare int64) int64 { return min(allocated(spare), allocated(spare), allocated(spare)) }
	require.Greater(t, least(1<<30)-least(spare), int64(versions*keyBytes*3/4))
}

// The store would take an uncounted record for garbage, and rewrite its segment.
func TestLoadContext_CountsTheRecordsThatDoNotFit(t *testing.T) {
	fs := disk.New()
	segments := func() []string {
		names, err := fs.List("store")
		require.NoError(t, err)
		return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".seg") })
	}
	s := open(t, fs)
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	for i := range 10 {
		u.Put(fmt.Append(nil, i), nil, 0)
	}
	revision := u.End()
	commit(t, s, u)
	require.NoError(t, s.Flush())
	require.NoError(t, s.Close())
	before := segments()

	s = open(t, fs)
	defer s.Close()
	_, err = LoadContext(t.Context(), s, revision, 0, 500)
	require.NoError(t, err)
	require.NoError(t, s.Defragment(t.Context(), nil))
	require.Equal(t, before, segments())
}

func TestJoinBulks_EndsAtTheFirstMissingVersion(t *testing.T) {
	at := func(main int64) page { return page{revision: store.Revision{Main: main}} }
	first := &store.Revision{Main: 3, Sub: 1}
	require.Equal(t, bulk{pages{at(1), at(2), at(3)}, first}, joinBulks([]bulk{
		{pages{at(2), at(4)}, &store.Revision{Main: 5}}, {pages{at(3)}, first}, {pages{at(1), at(6)}, nil}, {nil, &store.Revision{Main: 7}},
	}))
}

func TestAllowance_ReadersShareThePool(t *testing.T) {
	var pool atomic.Int64
	pool.Store(allowanceStep + 100)
	a, b := allowance{pool: &pool}, allowance{pool: &pool}
	require.True(t, a.take(1))
	require.True(t, b.take(100))
	require.False(t, b.take(1))
	require.True(t, a.take(allowanceStep-1))
	require.False(t, a.take(1))
}
