package store

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/test/sim/disk"
)

// noisy writes records of 100,000 bytes that cannot be compressed, and flushes them.
func noisy(t *testing.T, s *Store, records int64) {
	rng := rand.New(rand.NewPCG(1, 1))
	for main := int64(1); main <= records; main++ {
		put(t, s, main, noise(rng, 100_000))
	}
	require.NoError(t, s.Flush())
}

// openUnmoved writes noisy records in format 2, and opens the store again with o. The caller closes it.
func openUnmoved(t *testing.T, o Options, records int64) *Store {
	old := o
	old.InEngine = true
	s, err := Open(old)
	require.NoError(t, err)
	noisy(t, s, records)
	require.NoError(t, s.Close())
	s, err = Open(o)
	require.NoError(t, err)
	return s
}

func TestFormat2_MoveDoesNotFillTheDisk(t *testing.T) {
	fs := disk.New()
	s := openUnmoved(t, Options{FS: fs, Dir: testDir, MemTableBytes: 1 << 20, DisableAutomaticCompactions: true}, 100)
	defer s.Close()
	want := scan(t, s.Records(Revision{}, Revision{}))
	require.Len(t, want, 100)

	fs.SetCapacity(fs.Used() + 4<<20)
	require.ErrorContains(t, s.tidy(), "too little free space")
	fs.SetCapacity(fs.Used() + 16<<20)
	require.NoError(t, s.tidy())
	require.False(t, s.inEngine.Load())
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
}

// The values fit on the disk, but not with the headers of their records.
func TestFormat2_MoveOfSmallRecordsDoesNotFillTheDisk(t *testing.T) {
	const records, valueBytes = 10_000, 16
	fs := disk.New()
	s, err := Open(Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true, InEngine: true})
	require.NoError(t, err)
	b := s.NewBatch()
	for main := int64(1); main <= records; main++ {
		b.SetRecord(Revision{Main: main}, false, make([]byte, valueBytes), nil)
	}
	require.NoError(t, errors.Join(b.Commit(), s.Close()))
	s = open(t, fs)
	defer s.Close()

	fs.SetCapacity(fs.Used() + records*valueBytes*3/2)
	require.ErrorIs(t, s.tidy(), errNoRoomForMove)
	fs.SetCapacity(fs.Used() + records*valueBytes*3)
	require.NoError(t, s.tidy())
	require.False(t, s.inEngine.Load())
}

// errorCounter is a Logger that counts errors.
type errorCounter struct{ atomic.Int32 }

func (*errorCounter) Infof(string, ...any)    {}
func (c *errorCounter) Errorf(string, ...any) { c.Add(1) }

func TestFormat2_MoveLeavesTheLastSpaceToTheEngine(t *testing.T) {
	var little atomic.Bool
	var logged errorCounter
	s := openUnmoved(t, Options{FS: disk.New(), Dir: testDir, DisableAutomaticCompactions: true, LittleSpace: little.Load, Logger: &logged}, 10)
	defer s.Close()

	little.Store(true)
	for range 3 {
		s.tidying.run(s)
		require.True(t, s.tidying.failed.Swap(false), "RetryReclaim must try again")
	}
	require.EqualValues(t, 1, logged.Load())
	require.NoError(t, s.Compact())
	require.Zero(t, s.records.Bytes())
	require.NoError(t, s.Defragment(t.Context(), nil), "an operator can still ask for the move")
	require.False(t, s.inEngine.Load())
	require.NoError(t, s.tidy())
}

// The records of format 2 are compressed, so their move can use up the disk. An operator then deletes keys.
func TestFormat2_GarbageIsFreedWhileTheMoveWaits(t *testing.T) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, SegmentBytes: 1_000_000, DisableAutomaticCompactions: true}
	s := openUnmoved(t, o, 60)
	for range 2 {
		_, err := s.adopt(nil) // ten records
		require.NoError(t, err)
	}
	for main := int64(61); main <= 80; main++ {
		put(t, s, main, string(make([]byte, 100_000)))
	}
	require.NoError(t, errors.Join(s.Flush(), s.records.Seal()))
	b := s.NewBatch()
	for main := int64(1); main < 20; main++ { // one record stays on each side of those in the engine
		b.DeleteRecord(Revision{Main: main}, false, 100_000)
		b.DeleteRecord(Revision{Main: 81 - main}, false, 100_000)
	}
	require.NoError(t, errors.Join(b.Commit(), s.Flush()))
	want := scan(t, s.Records(Revision{}, Revision{}))
	require.Len(t, want, 42)
	s.records.Counted() // unlike s.Counted, it starts no work in the background

	fs.SetCapacity(fs.Used() + 500_000)
	require.ErrorContains(t, s.tidy(), "too little free space")
	require.Less(t, s.records.Bytes(), int64(300_000))
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))

	fs.SetCapacity(0)
	require.NoError(t, s.Close())
	s, err := Open(o)
	require.NoError(t, err)
	require.NoError(t, s.tidy())
	require.False(t, s.inEngine.Load())
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
	require.NoError(t, s.Close())
}

// A crash leaves a portion in a segment and in the engine. The disk has room for only one such segment.
func TestFormat2_MoveAfterACrashNeedsNoMoreRoom(t *testing.T) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true}
	s := openUnmoved(t, o, 60)
	put(t, s, 61, "written after the upgrade")
	require.NoError(t, s.Flush())
	want := scan(t, s.Records(Revision{}, Revision{}))
	copyIntoSegment(t, s, 61)
	crashed := fs.CrashImage(disk.LoseAll{})
	require.NoError(t, s.Close())

	o.FS = crashed
	s, err := Open(o)
	require.NoError(t, err)
	crashed.SetCapacity(crashed.Used() + 2<<20)
	require.NoError(t, s.tidy())
	require.False(t, s.inEngine.Load())
	require.NoError(t, s.Close())
	s, err = Open(o)
	require.NoError(t, err)
	defer s.Close()
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
}

// On a small disk, all records may be in the segment that is being written.
func TestTidy_FreesTheNewestSegmentIfSpaceIsShort(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	defer s.Close()
	s.Counted()
	noisy(t, s, 100)
	b := s.NewBatch()
	for main := int64(1); main < 100; main++ {
		b.DeleteRecord(Revision{Main: main}, false, 100_000)
	}
	require.NoError(t, b.Commit())
	require.NoError(t, s.tidy())
	require.Greater(t, s.records.Bytes(), int64(9_000_000), "with much space, the segment is filled first")

	fs.SetCapacity(fs.Used() + 4<<20)
	require.NoError(t, s.tidy())
	require.Less(t, s.records.Bytes(), int64(200_000))
	require.Len(t, scan(t, s.Records(Revision{}, Revision{})), 1)
}

// A rewrite of segments may have filled the disk before a crash.
func TestOpen_DeletesUnfinishedSegmentsBeforeItWrites(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	defer s.Close()
	noisy(t, s, 10)
	after := fs.KillImage()
	require.NoError(t, after.WriteFile(after.PathJoin(testDir, "0000000000000009"+segment.Suffix+".new"), make([]byte, 4<<20)))
	after.SetCapacity(after.Used())
	restarted, err := Open(Options{FS: after, Dir: testDir})
	require.NoError(t, err)
	require.Len(t, scan(t, restarted.Records(Revision{}, Revision{})), 10)
	require.NoError(t, restarted.Close())
}

// fullOfReplaced returns a full disk with 60 needed records. A long read has kept the replaced segments, and the member has failed.
func fullOfReplaced(t *testing.T) *disk.FS {
	t.Helper()
	fs := disk.New()
	s, err := Open(Options{FS: fs, Dir: testDir, SegmentBytes: 1_000_000, LittleSpace: func() bool { return true }, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	defer s.Close()
	scatterGarbage(t, s)
	require.NoError(t, s.Flush())
	before := fs.KillImage()
	s.Reclaim()
	require.NoError(t, s.tidy())
	require.Less(t, s.records.Bytes(), int64(6_500_000))

	after := fs.KillImage()
	names, err := before.List(testDir)
	require.NoError(t, err)
	for _, name := range names {
		if path := fs.PathJoin(testDir, name); strings.HasSuffix(name, segment.Suffix) {
			if _, err := after.Stat(path); err != nil {
				content, err := before.ReadFile(path)
				require.NoError(t, errors.Join(err, after.WriteFile(path, content)))
			}
		}
	}
	after.SetCapacity(after.Used())
	return after
}

func TestOpen_DeletesReplacedSegmentsBeforeItWrites(t *testing.T) {
	s, err := Open(Options{FS: fullOfReplaced(t), Dir: testDir})
	require.NoError(t, err)
	require.Len(t, scan(t, s.Records(Revision{}, Revision{})), 60)
	require.NoError(t, s.Close())
}

// The replaced segments then have the only copy of some records.
func TestOpen_KeepsReplacedSegmentsIfTheirReplacementIsCut(t *testing.T) {
	fs := fullOfReplaced(t)
	segments := func() []string {
		names, err := fs.List(testDir)
		require.NoError(t, err)
		slices.Sort(names)
		return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, segment.Suffix) })
	}
	before := segments()
	newest := fs.PathJoin(testDir, before[len(before)-1])
	content, err := fs.ReadFile(newest)
	require.NoError(t, err)
	require.NoError(t, fs.WriteFile(newest, content[:len(content)/2]))

	_, err = Open(Options{FS: fs, Dir: testDir})
	require.ErrorContains(t, err, newest)
	require.Equal(t, before, segments())
}

// An operator deletes two fifths of the keys to make room.
func TestTidy_FreesScatteredGarbageIfSpaceIsShort(t *testing.T) {
	var little atomic.Bool
	s, err := Open(Options{FS: disk.New(), Dir: testDir, SegmentBytes: 1_000_000, LittleSpace: little.Load})
	require.NoError(t, err)
	defer s.Close()
	scatterGarbage(t, s)
	s.Reclaim()
	require.NoError(t, s.tidy())
	require.Greater(t, s.records.Bytes(), int64(10_000_000), "with much space, the garbage waits")

	little.Store(true)
	s.Reclaim()
	require.Eventually(t, func() bool { return s.records.Bytes() < 6_500_000 }, time.Minute, time.Millisecond)
	require.Len(t, scan(t, s.Records(Revision{}, Revision{})), 60)
}

// scatterGarbage writes 10 MB of records, and deletes two of each five.
func scatterGarbage(t *testing.T, s *Store) {
	t.Helper()
	s.Counted()
	noisy(t, s, 100)
	b := s.NewBatch()
	for main := int64(1); main <= 100; main++ {
		if main%5 < 2 {
			b.DeleteRecord(Revision{Main: main}, false, 100_000)
		}
	}
	require.NoError(t, b.Commit())
}

// A copy or a reader keeps the replaced segments. So on a nearly full disk, the rewrites wait for its end.
func TestTidy_WaitsForPinnedSegmentsIfSpaceIsShort(t *testing.T) {
	for _, by := range []string{"a copy", "a reader"} {
		t.Run(by, func(t *testing.T) {
			var little, shared atomic.Bool
			fs := disk.New()
			s, err := Open(Options{FS: fs, Dir: testDir, SegmentBytes: 1_000_000, LittleSpace: little.Load, Shared: shared.Load})
			require.NoError(t, err)
			defer s.Close()
			scatterGarbage(t, s)
			unpin := func() error { shared.Store(false); return fs.RemoveAll("copy") }
			if by == "a copy" {
				shared.Store(true)
				require.NoError(t, s.Checkpoint("copy"))
			} else {
				unpin = s.Records(Revision{}, Revision{}).Close
			}
			before := fs.Used()
			little.Store(true)
			require.NoError(t, s.tidy())
			grown := fs.Used() - before
			require.NoError(t, unpin())
			require.Less(t, int(grown), 1_500_000, "one segment at most")

			s.Reclaim()
			require.Eventually(t, func() bool { return s.records.Bytes() < 6_500_000 }, time.Minute, time.Millisecond)
		})
	}
}

// A restore loads the index from a store that it has just written.
func TestCounter_DoesNotCountTwice(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	noisy(t, s, 10)
	c, b := s.NewCounter(), s.NewBatch()
	for main := int64(1); main <= 10; main++ {
		c.Add(Revision{Main: main}, 100_000)
		b.DeleteRecord(Revision{Main: main}, false, 100_000)
	}
	require.NoError(t, c.Close())
	s.Counted()
	require.NoError(t, b.Commit())
	require.NoError(t, s.Defragment(t.Context(), nil))
	require.Less(t, s.records.Bytes(), int64(1000))
}
