package mvcc

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// A listing pins its revision after a sweep has passed it. The view must still
// return ErrStale.
func TestPin_AfterTheSweepIsStale(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	put := func(key string) { u.Put([]byte(key), []byte("v"), 0); u.End() }
	put("a") // 2
	put("b") // 3
	_, _, err = u.DeleteRange([]byte("b"), nil, nil)
	require.NoError(t, err)
	u.End()  // 4, a tombstone
	put("c") // 5
	view := commit(t, s, u)
	put("a") // 6: replaces 2, which a reader at 5 needs
	commit(t, s, u)
	late, err := view.List(everything(0), 1<<20)
	require.NoError(t, err)
	require.EqualValues(t, 2, late.Count)
	require.NoError(t, u.Compact(6))
	commit(t, s, u)
	b := s.NewBatch()
	for !u.garbage.replaced.empty() {
		_, err := u.Sweep(b, 1) // older versions first; the tombstone of 4 is left
		require.NoError(t, err)
	}
	require.False(t, u.garbage.tombstones.empty())
	_, err = view.Range(everything(0))
	require.ErrorIs(t, err, ErrStale)
	// Listing.Pin, with a slice of the sweep between its two steps.
	late.pin = view.keyspace.pins.add(late.revision, false)
	_, err = u.Sweep(b, 1)
	require.NoError(t, err)
	require.NoError(t, b.Commit())
	if view.fresh(0) == nil { // the last check of Pin
		n := int64(0)
		require.NoError(t, late.Each(func([]byte) error { n++; return nil }))
		require.Equal(t, late.Count, n, "the list is incomplete, without an error")
	}
	require.ErrorIs(t, view.fresh(0), ErrStale)
}

// The number of bytes that a slice of a sweep hashes is limited.
func TestSweep_HashesFewBytesAtATime(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	for i := range 20 {
		u.Put(fmt.Appendf(nil, "k%d", i), make([]byte, 1<<20), 0)
		u.End()
		commit(t, s, u)
	}
	require.NoError(t, s.Flush())
	u, err = Load(s, u.Revision(), 1) // without a running sum, all records are read
	require.NoError(t, err)
	require.NoError(t, u.Compact(u.Revision()))
	commit(t, s, u)
	b := s.NewBatch()
	defer b.Discard()
	_, err = u.Sweep(b, 500)
	require.NoError(t, err)
	require.Less(t, u.garbage.compactions[0].hashing.next.Main, int64(5), "a few records of a megabyte")
}

// A slice of a sweep hashes a limited range of revisions, even if most of their
// records are deleted.
func TestSweep_HashesFewRevisionsAtATime(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	u.revision = 10 * hashWindow
	u.Put([]byte("k"), []byte("v"), 0)
	u.End()
	before, err := commit(t, s, u).Hash(0)
	require.NoError(t, err)
	require.NoError(t, u.Compact(u.Revision()))
	view := commit(t, s, u)
	b := s.NewBatch()
	defer b.Discard()
	for i := range int64(10) {
		more, err := u.Sweep(b, 500)
		require.NoError(t, err)
		require.True(t, more)
		require.Equal(t, (i+1)*hashWindow, u.garbage.compactions[0].hashing.next.Main)
	}
	sweep(t, u, b)
	after, err := view.Hash(view.Revision)
	require.NoError(t, err)
	require.Equal(t, before, after)
}

// withGarbage returns a keyspace with one key in more versions than a step hashes. It is compacted and not swept.
// want is the hash from before the compaction.
func withGarbage(t *testing.T, s *store.Store) (u *Update, want Hash) {
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	for i := range 3 * hashRecords {
		u.Put([]byte("k"), fmt.Append(nil, i), 0)
		u.End()
	}
	want, err = commit(t, s, u).Hash(0)
	require.NoError(t, err)
	require.NoError(t, u.Compact(u.Revision()))
	commit(t, s, u)
	return u, want
}

// A detached hash needs all versions, so the sweep waits for its last step.
func TestSweep_WaitsForADetachedHash(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, want := withGarbage(t, s)
	b := s.NewBatch()
	defer b.Discard()
	require.False(t, u.Now().HashRunning(want.Revision), "a reader may delay the hash until it is handed out")
	step := u.DetachHash()
	require.True(t, u.Now().HashRunning(want.Revision))
	require.Nil(t, u.DetachHash(), "a hash is handed out once")
	for hashing := true; hashing; hashing = step() {
		require.True(t, u.AwaitsHash())
		more, err := u.Sweep(b, 500)
		require.NoError(t, err)
		require.False(t, more)
		require.Zero(t, b.Len())
	}
	require.False(t, u.AwaitsHash())
	for u.SweepDue() {
		_, err := u.Sweep(b, 500)
		require.NoError(t, err)
	}
	require.NoError(t, b.Commit())
	require.EqualValues(t, 3*hashRecords-1, u.Swept().Records)
	require.False(t, u.Now().HashRunning(want.Revision))
	got, err := commit(t, s, u).Hash(want.Revision)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestSweep_ReturnsTheErrorOfADetachedHash(t *testing.T) {
	s := open(t, disk.New())
	u, _ := withGarbage(t, s)
	step := u.DetachHash()
	require.True(t, step())
	require.NoError(t, s.Retire())
	require.False(t, step())
	_, err := u.Sweep(nil, 500)
	require.ErrorIs(t, err, store.ErrReplaced)
}

// A restore has raised the revision.
func TestHash_SkipsAGapOfRevisions(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	for _, revision := range []int64{1, 1 << 30, 1 << 50} {
		u.revision = revision
		u.Put([]byte("k"), []byte("v"), 0)
		u.End()
	}
	h, steps := commit(t, s, u).newHashing(u.Revision(), false), 0
	for done := false; !done; steps++ {
		require.Less(t, steps, 30_000)
		done, err = h.step(hashRecords)
		require.NoError(t, err)
	}
	loaded, err := Load(s, u.Revision(), 1)
	require.NoError(t, err)
	versions := 0
	for v := commit(t, s, loaded).tree.get("k"); v != nil; v = v.older.Load() {
		versions++
	}
	require.Equal(t, 3, versions)
}

func TestSweep_CopiesFewLeavesAtATime(t *testing.T) {
	const deleted, slice = 700, 500
	for name, tc := range map[string]struct{ distance, puts, want int }{
		"scattered keys":                {distance: fanout, want: sweepLeaves},
		"scattered keys beside writes":  {distance: fanout, puts: 100, want: sweepLeaves + 25},
		"scattered keys at a full load": {distance: fanout, puts: 2000, want: slice},
		"neighbours":                    {distance: 1, want: slice},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, disk.New())
			defer s.Close()
			u, err := Load(s, 1, 1<<20)
			require.NoError(t, err)
			u.SkipHashes()
			key := func(i int) []byte { return fmt.Appendf(nil, "%06d", i) }
			sweep := func(n int) int {
				b, before := s.NewBatch(), u.Swept().Records
				_, err := u.Sweep(b, n)
				require.NoError(t, err)
				require.NoError(t, b.Commit())
				return int(u.Swept().Records - before)
			}
			for i := range deleted * tc.distance {
				u.Put(key(i), nil, 0)
			}
			u.End()
			for i := range deleted {
				_, _, err := u.DeleteRange(key(i*tc.distance), nil, nil)
				require.NoError(t, err)
			}
			u.End()
			u.Put([]byte("other"), nil, 0)
			u.End()
			require.NoError(t, u.Compact(u.Revision()))
			commit(t, s, u)
			require.Equal(t, deleted, sweep(deleted), "the versions before the tombstones")

			for range tc.puts {
				u.Put([]byte("other"), nil, 0)
				u.End()
			}
			commit(t, s, u)
			require.Equal(t, tc.want, sweep(slice))
			for u.SweepDue() {
				require.Positive(t, sweep(slice))
			}
			require.EqualValues(t, 2*deleted, u.Swept().Records)
		})
	}
}

// A saturated member sweeps one slice for each batch.
func TestSweep_KeepsUpWithLargeBatches(t *testing.T) {
	const slice, batch, batchesPerCompaction = 50, 200, 5
	for _, deletes := range []bool{false, true} {
		s := open(t, disk.New())
		defer s.Close()
		u, err := Load(s, 1, 1<<20)
		require.NoError(t, err)
		u.SkipHashes()
		for i := range batch * fanout { // the keys of a batch lie in different leaves
			u.Put(fmt.Appendf(nil, "%06d", i), nil, 0)
		}
		u.End()
		for round := range 20 * batchesPerCompaction {
			for i := range batch {
				key := fmt.Appendf(nil, "%06d", i*fanout)
				if deletes {
					_, _, err := u.DeleteRange(fmt.Appendf(nil, "%s/%d", key, round-1), nil, nil)
					require.NoError(t, err)
					key = fmt.Appendf(key, "/%d", round)
				}
				u.Put(key, nil, 0)
				u.End()
			}
			if round%batchesPerCompaction == 0 {
				require.NoError(t, u.Compact(u.Revision()))
			}
			commit(t, s, u)
			b := s.NewBatch()
			_, err := u.Sweep(b, slice)
			require.NoError(t, err)
			require.NoError(t, b.Commit())
			require.LessOrEqual(t, len(u.garbage.compactions), hashedCompactions, "round %d, deletes %v", round, deletes)
		}
	}
}

func TestSweep_DoesNotGrowByEarlierWrites(t *testing.T) {
	const slice = 50
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	u.SkipHashes()
	for range 20 * slice {
		u.Put([]byte("key"), nil, 0)
		u.End()
	}
	require.NoError(t, u.Compact(u.Revision()-1))
	require.NoError(t, u.Compact(u.Revision()))
	commit(t, s, u)
	b := s.NewBatch()
	defer b.Discard()
	_, err = u.Sweep(b, slice)
	require.NoError(t, err)
	require.EqualValues(t, slice, u.Swept().Records)
}
