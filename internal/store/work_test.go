package store

import (
	"encoding/binary"
	"flag"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

var workMegabytes = flag.Int("work-mb", 64, "MB of records that the test of compaction writes")

// Records are written in key order, so the engine's compactions must cost little, even with many changes of leases: at most half a byte is
// compacted for each flushed byte. The memtable is small, as the data is. With -work-mb=1000 both have real sizes.
func TestCompactionIsNearlyFree(t *testing.T) {
	o := Options{FS: disk.New(), Dir: testDir, MemTableBytes: 1 << 20}
	if *workMegabytes > 500 {
		o.FS, o.Dir, o.MemTableBytes = nil, t.TempDir(), 0
	}
	s, err := Open(o)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(1, 1))
	main := int64(1)
	for written := 0; written < *workMegabytes<<20; {
		b := s.NewBatch()
		for range 100 {
			main++
			value := make([]byte, 280)
			for i := 0; i < len(value)/2; i += 4 { // half of it does not compress
				binary.LittleEndian.PutUint32(value[i:], rng.Uint32())
			}
			b.SetRecord(Revision{Main: main}, false, value, value[:50])
			written += len(value)
		}
		for range 10 {
			var lease [8]byte
			binary.BigEndian.PutUint64(lease[:], rng.Uint64N(100_000))
			if rng.IntN(3) == 0 {
				b.Delete(SpaceLease, lease[:])
			} else {
				b.Set(SpaceLease, lease[:], make([]byte, 24))
			}
		}
		b.SetApplied(Applied{Index: uint64(main), Term: 1, Revision: main})
		require.NoError(t, b.Commit())
	}
	require.NoError(t, s.Flush())
	// The engine leaves a small debt for ever, so the test waits until no further compaction starts.
	count := int64(-1)
	require.Eventually(t, func() bool {
		before, now := count, s.db.Metrics().Compact
		count = now.Count
		return now.NumInProgress == 0 && count == before
	}, time.Minute, 300*time.Millisecond)
	w := s.Work()
	ratio := float64(w.Compacted) / float64(w.Flushed)
	t.Logf("flushed %d KB, compacted %d KB (%.3f), moved %d KB", w.Flushed>>10, w.Compacted>>10, ratio, w.Moved>>10)
	require.LessOrEqual(t, ratio, 0.5)
	disk, err := s.DiskBytes()
	require.NoError(t, err)
	require.Less(t, disk, 2*w.Flushed+uint64(*workMegabytes<<20)*11/10)
	require.NoError(t, s.Close())
}

// The engine frees the space of deleted records.
func TestDeletedRecordsGiveTheirSpaceBack(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	value := make([]byte, 1000)
	rng := rand.New(rand.NewPCG(1, 1))
	for main := range int64(5000) {
		for i := 0; i < len(value); i += 8 {
			binary.LittleEndian.PutUint64(value[i:], rng.Uint64())
		}
		put(t, s, main, string(value))
	}
	require.NoError(t, s.Flush())
	before, err := s.DiskBytes()
	require.NoError(t, err)
	b := s.NewBatch()
	for main := range int64(4900) {
		b.DeleteRecord(Revision{Main: main}, false, len(value))
	}
	require.NoError(t, b.Commit())
	require.NoError(t, s.Compact())
	require.Eventually(t, func() bool { // the engine deletes files in its own time
		after, err := s.DiskBytes()
		return err == nil && after < before/5
	}, time.Minute, 10*time.Millisecond)
	require.Len(t, scan(t, s.Records(Revision{}, Revision{})), 100)
}

// BenchmarkCommit writes batches of ten records of 300 bytes, with the applied index, to a real file system.
func BenchmarkCommit(b *testing.B) {
	s, err := Open(Options{Dir: b.TempDir()})
	require.NoError(b, err)
	defer s.Close()
	value := make([]byte, 300)
	main := int64(0)
	b.ReportAllocs()
	for b.Loop() {
		batch := s.NewBatch()
		for range 10 {
			main++
			batch.SetRecord(Revision{Main: main}, false, value, value[:50])
		}
		batch.SetApplied(Applied{Index: uint64(main), Term: 1, Revision: main})
		if err := batch.Commit(); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkRecord reads one of 100,000 records of 300 bytes, from tables inside and outside the engine's cache.
func BenchmarkRecord(b *testing.B) {
	for name, cache := range map[string]int64{"cached": 256 << 20, "uncached": 1} {
		b.Run(name, func(b *testing.B) {
			s, err := Open(Options{Dir: b.TempDir(), CacheBytes: cache})
			require.NoError(b, err)
			defer s.Close()
			const records = 100_000
			rng := rand.New(rand.NewPCG(1, 1))
			value := make([]byte, 300)
			for main := range int64(records) {
				binary.LittleEndian.PutUint64(value, rng.Uint64())
				put(b, s, main, string(value))
			}
			require.NoError(b, s.Flush())
			var buf []byte
			b.ReportAllocs()
			for b.Loop() {
				buf, _, err = s.Record(Revision{Main: rng.Int64N(records)}, buf)
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkScan walks over 100,000 records of 300 bytes, keys and values.
func BenchmarkScan(b *testing.B) {
	s, err := Open(Options{Dir: b.TempDir()})
	require.NoError(b, err)
	defer s.Close()
	value := make([]byte, 300)
	for main := range int64(100_000) {
		put(b, s, main, string(value))
	}
	require.NoError(b, s.Flush())
	for b.Loop() {
		n := 0
		c := s.Records(Revision{}, Revision{})
		for c.Next() {
			if _, err := c.Value(); err != nil {
				b.Fatal(err)
			}
			n++
		}
		require.NoError(b, c.Close())
		require.Equal(b, 100_000, n)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/100_000, "ns/record")
}

// A member that runs gives the space of deleted records back without a call of Compact.
func TestReclaim_GivesTheSpaceOfDeletedRecordsBack(t *testing.T) {
	s, err := Open(Options{FS: disk.New(), Dir: "s", SegmentBytes: 100_000})
	require.NoError(t, err)
	defer s.Close()
	s.Counted()
	for main := range int64(1000) {
		put(t, s, main, strings.Repeat("x", 1000))
	}
	require.NoError(t, s.Flush())
	before, err := s.DiskBytes()
	require.NoError(t, err)
	b := s.NewBatch()
	for main := range int64(900) {
		b.DeleteRecord(Revision{Main: main}, false, 1000)
	}
	require.NoError(t, b.Commit())
	s.Reclaim()
	require.Eventually(t, func() bool {
		after, err := s.DiskBytes()
		return err == nil && after < before/2
	}, time.Minute, 10*time.Millisecond)
	require.Len(t, scan(t, s.Records(Revision{}, Revision{})), 100)
}
