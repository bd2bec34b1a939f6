package mvcc

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// everything is the request for all keys.
func everything(rev int64) *etcdserverpb.RangeRequest {
	return &etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev}
}

func open(t testing.TB, fs vfs.FS) *store.Store {
	t.Helper()
	s, err := store.Open(store.Options{FS: fs, Dir: "store"})
	require.NoError(t, err)
	return s
}

func commit(t testing.TB, s *store.Store, u *Update) *View {
	t.Helper()
	b := s.NewBatch()
	u.Save(b)
	require.NoError(t, b.Commit())
	return u.Publish()
}

// Load restores the written index: every revision, the hash, and the garbage that a
// compaction has left.
func TestLoad_RestoresTheIndex(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	fs := disk.New()
	s := open(t, fs)
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	var view *View
	for i := range 3000 {
		key := fmt.Appendf(nil, "key/%03d", r.IntN(200))
		if r.IntN(4) == 0 {
			_, _, err := u.DeleteRange(key, nil, nil)
			require.NoError(t, err)
		} else {
			u.Put(key, fmt.Append(nil, i), 0)
		}
		u.End()
		if i%10 == 9 {
			view = commit(t, s, u)
		}
		if i == 2000 {
			require.NoError(t, u.Compact(u.Revision()-50))
			commit(t, s, u)
			b := s.NewBatch()
			for range 20 { // the hash is complete, and some garbage is left
				_, err := u.Sweep(b, 100)
				require.NoError(t, err)
			}
			require.NoError(t, b.Commit())
			require.True(t, u.SweepDue())
		}
	}
	require.NoError(t, s.Close())
	s = open(t, fs)
	again, err := Load(s, u.Revision(), 1<<20)
	require.NoError(t, err)
	loaded := again.Publish()
	require.Equal(t, view.Compacted, loaded.Compacted)
	require.Equal(t, view.Keys(), loaded.Keys())
	check(t, loaded.tree)
	for rev := view.Compacted; rev <= view.Revision; rev += 13 {
		a, err := countAt(view, rev)
		require.NoError(t, err)
		b, err := loaded.Range(everything(rev))
		require.NoError(t, err)
		require.Equal(t, a, b.Count)
		_, err = loaded.Hash(rev)
		require.NoError(t, err)
	}
	before, err := loaded.Hash(0)
	require.NoError(t, err)
	for more := true; more; {
		b := s.NewBatch()
		more, err = again.Sweep(b, 100)
		require.NoError(t, err)
		require.NoError(t, b.Commit())
	}
	require.False(t, again.SweepDue())
	after, err := again.Publish().Hash(0)
	require.NoError(t, err)
	require.Equal(t, before, after, "a sweep does not change the hash")
	require.NoError(t, s.Close())
}

// A long history is read in pieces by several goroutines.
func TestLoad_LongHistory(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	for u.Revision() < loadPiece+loadPiece/4 {
		for range 1 + r.IntN(3) {
			key := fmt.Appendf(nil, "key/%05d", r.IntN(40_000))
			if r.IntN(8) == 0 {
				_, _, err := u.DeleteRange(key, nil, nil)
				require.NoError(t, err)
			} else {
				u.Put(key, []byte("v"), int64(r.IntN(3)))
			}
		}
		u.End()
		if u.Revision()%1000 == 0 {
			commit(t, s, u)
		}
	}
	written := commit(t, s, u)
	again, err := Load(s, u.Revision(), 1<<20)
	require.NoError(t, err)
	loaded := again.Publish()
	check(t, loaded.tree)
	for _, rev := range []int64{2, loadPiece - 1, loadPiece, u.Revision()} {
		var a, b []State
		for list, v := range map[*[]State]*View{&a: written, &b: loaded} {
			for _, f := range v.collect(newSpan([]byte{0}, []byte{0}), rev) {
				*list = append(*list, State{Create: f.version.create, Mod: f.version.main, Version: f.version.count, Lease: f.version.lease()})
			}
		}
		require.Equal(t, a, b, "at %d", rev)
	}
}

// The readers take the pieces in turns. The garbage must still be in the order of the revisions.
func TestLoad_OrdersTheGarbageOfAllPieces(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	const pieces = 100
	for range pieces {
		for i := range 300 {
			u.Put(fmt.Appendf(nil, "key/%d", i), []byte("v"), 0)
		}
		u.End()
		commit(t, s, u)
		u.revision += loadPiece
	}
	again, err := Load(s, u.Revision(), 1<<20)
	require.NoError(t, err)
	for piece := range int64(pieces) {
		require.Equal(t, u.garbage.compact(piece*loadPiece), again.garbage.compact(piece*loadPiece), "piece %d", piece)
	}
}

// A key with more versions than a page, keys that fill a page by their size, and several changes of a key in one revision:
// the loaded garbage has the size of the written one at each revision, and its sweep leaves the same records.
func TestLoad_RestoresTheGarbageOfUnevenKeys(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8)) // more readers than parts
	r := rand.New(rand.NewPCG(7, 8))
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	var revisions []int64
	long := strings.Repeat("k", pageKeyBytes/40)
	for i := range 2 * pageVersions {
		key := []byte("hot")
		if i < 50 {
			key = fmt.Appendf(nil, "%s/%d", long, r.IntN(20))
		} else if r.IntN(3) == 0 {
			key = fmt.Appendf(nil, "key/%d", r.IntN(2000))
		}
		if r.IntN(5) == 0 {
			_, _, err := u.DeleteRange(key, nil, nil)
			require.NoError(t, err)
		} else {
			u.Put(key, make([]byte, r.IntN(50)), 0)
		}
		if r.IntN(20) == 0 {
			revisions = append(revisions, u.End())
		}
		if i > pageVersions*3/2 && i%1000 == 0 {
			u.End()
			commit(t, s, u)
			u.revision += loadPiece
		}
	}
	u.End()
	u.Put([]byte("last"), nil, 0) // a compaction keeps the tombstones of its own revision
	u.End()
	written := commit(t, s, u)
	again, err := Load(s, u.Revision(), 1<<20)
	require.NoError(t, err)
	check(t, again.Publish().tree)
	for _, rev := range append(slices.Compact(revisions), u.Revision()) {
		require.Equal(t, u.InUse(), again.InUse(), "before %d", rev)
		require.Equal(t, u.Compact(rev), again.Compact(rev))
	}
	commit(t, s, again)
	for more := true; more; {
		b := s.NewBatch()
		more, err = again.Sweep(b, 1000)
		require.NoError(t, err)
		require.NoError(t, b.Commit())
	}
	left, entries := 0, s.Entries(store.Revision{}, store.Revision{})
	for entries.Next() {
		left++
	}
	require.NoError(t, entries.Close())
	require.Equal(t, written.Keys(), left)
}

// countAt returns the number of keys at a revision. It reads no values, because the store
// of the view is closed.
func countAt(v *View, rev int64) (int64, error) {
	res, err := v.Range(&etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev, CountOnly: true})
	return res.Count, err
}

// A sweep leaves exactly the records that a compaction keeps.
func TestSweep_KeepsLiveRecords(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	put := func(key string) { u.Put([]byte(key), []byte("v"), 0); u.End() }
	del := func(key string) {
		_, _, err := u.DeleteRange([]byte(key), nil, nil)
		require.NoError(t, err)
		u.End()
	}
	put("a") // 2
	put("a") // 3
	put("b") // 4
	del("b") // 5
	put("c") // 6
	del("c") // 7
	put("a") // 8
	commit(t, s, u)
	require.NoError(t, u.Compact(7))
	view := commit(t, s, u)
	listing, err := view.List(everything(0), 1<<20)
	require.NoError(t, err)
	require.NoError(t, listing.Pin(false))
	b := s.NewBatch()
	sweep(t, u, b)
	require.NoError(t, b.Commit())
	records := s.Records(store.Revision{}, store.Revision{})
	var left []string
	for records.Next() {
		left = append(left, fmt.Sprint(records.Revision().Main, records.Tombstone()))
	}
	require.NoError(t, records.Close())
	// The version 3 of a is live at 7. The tombstone of 7 is kept.
	require.Equal(t, []string{"3 false", "7 true", "8 false"}, left)
	// A pinned revision keeps the records that were replaced after it.
	put("a") // 9
	commit(t, s, u)
	require.NoError(t, u.Compact(9))
	commit(t, s, u)
	b = s.NewBatch()
	sweep(t, u, b)
	require.NoError(t, b.Commit())
	require.True(t, u.SweepDue())
	n := 0
	require.NoError(t, listing.Each(func([]byte) error { n++; return nil }))
	require.Equal(t, 1, n)
	listing.Close()
	b = s.NewBatch()
	sweep(t, u, b)
	require.NoError(t, b.Commit())
	require.False(t, u.SweepDue())
	require.Equal(t, 1, u.Publish().Keys())
}

// BenchmarkLoad reads the index of a million keys, and the same with half a million older
// versions.
func BenchmarkLoad(b *testing.B) {
	const n = 1_000_000
	s, err := store.Open(store.Options{Dir: b.TempDir()})
	require.NoError(b, err)
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(b, err)
	r := rand.New(rand.NewPCG(1, 2))
	keys, val := make([][]byte, n), make([]byte, 256)
	put := func(key []byte) {
		u.Put(key, val, 0)
		u.End()
		if u.Revision()%1000 == 0 {
			commit(b, s, u)
		}
	}
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%016x%016x", r.Uint64(), r.Uint64())
		put(keys[i])
	}
	load := func(b *testing.B) {
		commit(b, s, u)
		require.NoError(b, s.Flush())
		rev := u.Revision()
		b.ReportAllocs()
		before := heap()
		var loaded *Update
		for b.Loop() {
			loaded, err = Load(s, rev, 1<<20)
			require.NoError(b, err)
		}
		b.ReportMetric((heap()-before)/n, "B/key")
		runtime.KeepAlive(loaded)
	}
	b.Run("keys", load)
	for range n / 2 {
		put(keys[r.IntN(n)])
	}
	b.Run("history", load)
}

// heap returns the live bytes of the heap.
func heap() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkPage reads pages of 500 keys, in key order, out of a million keys that were
// written in random order.
func BenchmarkPage(b *testing.B) {
	const n = 1_000_000
	s, err := store.Open(store.Options{Dir: b.TempDir()})
	require.NoError(b, err)
	defer s.Close()
	u, err := Load(s, 1, 64<<20)
	require.NoError(b, err)
	r := rand.New(rand.NewPCG(1, 2))
	val := make([]byte, 256)
	for i := range n {
		for j := range val {
			val[j] = byte(r.Uint32())
		}
		u.Put(fmt.Appendf(nil, "%016x%016x", r.Uint64(), r.Uint64()), val, 0)
		u.End()
		if i%1000 == 999 {
			commit(b, s, u)
		}
	}
	require.NoError(b, s.Flush())
	view := u.Publish()
	for b.Loop() {
		l, err := view.List(&etcdserverpb.RangeRequest{Key: fmt.Appendf(nil, "%016x", r.Uint64()), RangeEnd: []byte{0}, Limit: 500}, 1<<20)
		require.NoError(b, err)
		require.NoError(b, l.Each(func([]byte) error { return nil }))
		l.Close()
	}
}

// sweep runs the pending sweep as far as possible.
func sweep(t testing.TB, u *Update, b *store.Batch) {
	t.Helper()
	for more := true; more; {
		var err error
		more, err = u.Sweep(b, 100)
		require.NoError(t, err)
	}
}

// The hash at a compacted revision stays available, before and after the sweep. Only the
// last ten are kept.
func TestHash_AtCompactedRevisions(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	var left []Hash
	for i := range 12 {
		for j := range 7 {
			u.Put(fmt.Appendf(nil, "k%d", (i+j)%5), fmt.Append(nil, i, j), 0)
			u.End()
		}
		if i == 6 {
			_, _, err := u.DeleteRange([]byte{0}, []byte{0}, nil)
			require.NoError(t, err)
			u.End()
		}
		before, err := commit(t, s, u).Hash(0)
		require.NoError(t, err)
		require.NoError(t, u.Compact(before.Revision))
		u.Put([]byte("k0"), []byte("later"), 0)
		u.End()
		view := commit(t, s, u)
		waiting, err := view.Hash(before.Revision)
		require.NoError(t, err)
		if require.Equal(t, i == 6, waiting.Disputed); waiting.Disputed {
			before = waiting // see TestHash_OfACompactionThatLeavesNoKey
		}
		require.Equal(t, before, waiting)
		b := s.NewBatch()
		sweep(t, u, b)
		require.NoError(t, b.Commit())
		left = append(left, before)
	}
	view := u.Publish()
	for i, h := range left {
		again, err := view.Hash(h.Revision)
		if i < len(left)-keptHashes {
			require.ErrorIs(t, err, errs.Compacted)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, h, again)
	}
}

// InUse is the size of the records that remain after a sweep. That holds while the sweep
// runs, and after a restart.
func TestInUse_IsTheSizeAfterASweep(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	for round := range 8 {
		for range 300 {
			key := fmt.Appendf(nil, "key/%03d", r.IntN(100))
			if r.IntN(4) == 0 {
				_, _, err = u.DeleteRange(key, nil, nil)
				require.NoError(t, err)
			} else {
				u.Put(key, make([]byte, r.IntN(300)), int64(r.IntN(2)))
			}
			u.End()
		}
		commit(t, s, u)
		if round > 0 {
			require.NoError(t, u.Compact(u.Revision()-r.Int64N(200)))
		}
		inUse := commit(t, s, u).InUse
		b := s.NewBatch()
		for range 8 {
			_, err := u.Sweep(b, 100)
			require.NoError(t, err)
		}
		require.NoError(t, b.Commit())
		require.Equal(t, inUse, u.Publish().InUse)
		again, err := Load(s, u.Revision(), 1<<20)
		require.NoError(t, err)
		require.Equal(t, inUse, again.Publish().InUse)
		b = s.NewBatch()
		sweep(t, u, b)
		require.NoError(t, b.Commit())
		left := int64(0)
		records := s.Records(store.Revision{}, store.Revision{})
		for records.Next() {
			value, err := records.Value()
			require.NoError(t, err)
			left += 17 + int64(len(value))
			if records.Tombstone() {
				left++
			}
		}
		require.NoError(t, records.Close())
		require.Equal(t, left, inUse)
		require.Equal(t, revisionsOf(t, s.Records), revisionsOf(t, s.Entries), "each record has its entry")
	}
}

// revisionsOf returns the revisions of a cursor over the whole store.
func revisionsOf(t *testing.T, all func(from, to store.Revision) *store.Records) (list []string) {
	t.Helper()
	c := all(store.Revision{}, store.Revision{})
	for c.Next() {
		list = append(list, fmt.Sprint(c.Revision(), c.Tombstone()))
	}
	require.NoError(t, c.Close())
	return list
}

// The keys of loaded moves do not keep the pages of the load in memory.
func TestMoves_KeepNoPages(t *testing.T) {
	s := open(t, disk.New())
	u, err := Load(s, 1, 1<<14)
	require.NoError(t, err)
	u.Put([]byte("leased"), nil, 7)
	u.Put(make([]byte, pageKeyBytes), nil, 0)
	u.End()
	commit(t, s, u)
	again, err := Load(s, u.Revision(), 1<<14)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	require.Equal(t, []Move{{"leased", 0, 7}}, again.Moves())
	heap := func() int64 {
		var m runtime.MemStats
		for range 3 { // pools keep their memory for two collections
			runtime.GC()
		}
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	again.moves = nil
	require.Less(t, before-heap(), int64(pageKeyBytes/2))
	runtime.KeepAlive(again)
}

// A long list of moves, as after a start with many leases, is not kept. Its keys would keep the
// memory of their records.
func TestMoves_LongListIsReleased(t *testing.T) {
	s := open(t, disk.New())
	u, err := Load(s, 1, 1<<14)
	require.NoError(t, err)
	for i := range mostSpareChanges + 1 {
		u.Put(fmt.Appendf(nil, "%d", i), nil, 7)
	}
	u.End()
	require.Len(t, u.Moves(), mostSpareChanges+1)
	require.Zero(t, cap(u.moves))
	commit(t, s, u)
	require.Len(t, u.Changes(), mostSpareChanges+1)
	require.Zero(t, cap(u.published), "the same holds for changes")
	require.NoError(t, s.Close())
}

// countdown is a context that is cancelled after a number of checks.
type countdown struct {
	context.Context
	left atomic.Int64
}

func (c *countdown) Err() error {
	if c.left.Add(-1) < 0 {
		return context.Canceled
	}
	return nil
}

func TestLoadContext_NeverReturnsAPartOfTheIndex(t *testing.T) {
	const keys = 50
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	for i := range keys {
		u.Put(fmt.Append(nil, i), nil, 0)
		u.End()
	}
	revision := commit(t, s, u).Revision
	for _, spare := range []int64{math.MaxInt64, 1000} {
		for checks := int64(0); ; checks++ {
			ctx := &countdown{Context: t.Context()}
			ctx.left.Store(checks)
			u, err := LoadContext(ctx, s, revision, 0, spare)
			if err == nil {
				require.Equal(t, keys, u.Now().tree.len())
				require.Greater(t, checks, int64(keys))
				break
			}
			require.ErrorIs(t, err, context.Canceled)
		}
	}
}
