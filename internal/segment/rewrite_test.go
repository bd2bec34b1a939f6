package segment

import (
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// A flush fills the newest segment and begins the next one, while a Rewrite chooses segments.
func TestRewrite_KeepsTheRecordsOfAFlushThatRuns(t *testing.T) {
	r := newRig(t, 19)
	var armed atomic.Bool
	syncing, resume := make(chan struct{}), make(chan struct{})
	o := r.options()
	o.FS = errorfs.Wrap(r.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && armed.CompareAndSwap(true, false) {
			close(syncing)
			<-resume
		}
		return nil
	}))
	r.log = New(o)
	require.NoError(t, r.log.Open(r.newest))
	put := func(records int) { // of 1000 bytes
		for range records {
			r.main++
			one := Record{Revision: Revision{Main: r.main}, Value: make([]byte, 1000)}
			r.log.Append([]Record{one})
			r.needed = append(r.needed, one)
		}
	}
	put(60) // nearly a segment
	require.NoError(t, r.log.Flush())
	r.drop(1)
	put(100)
	armed.Store(true)
	flushed, rewritten := make(chan error, 1), make(chan error, 1)
	go func() { flushed <- r.log.Flush() }()
	<-syncing
	go func() {
		_, err := r.log.Rewrite(Gap{}, r.walk, nil)
		rewritten <- err
	}()
	time.Sleep(20 * time.Millisecond) // until the Rewrite waits for the flush
	close(resume)
	require.NoError(t, <-flushed)
	require.NoError(t, <-rewritten)
	r.check()
	require.NoError(t, r.log.Close(true))
	r.open()
	r.check()
}

// A disk without room, or a failed sync, leaves the old segments in use. The caller gets ErrNotReplaced, and can continue.
func TestRewrite_ADiskWithoutRoomChangesNothing(t *testing.T) {
	r := newRig(t, 23)
	r.append(60)
	require.NoError(t, r.log.Flush())
	r.drop(0.6)
	require.NoError(t, r.log.Seal())
	for calls := 0; ; calls++ {
		left, failed := calls, false
		r.fs.Inject(func(op disk.Op, path string) error {
			if !strings.HasSuffix(path, unfinishedSuffix) || op != disk.OpCreate && op != disk.OpWrite && op != disk.OpSync {
				return nil
			}
			left--
			failed = failed || left < 0
			if left < 0 {
				return syscall.ENOSPC
			}
			return nil
		})
		_, err := r.log.Rewrite(Gap{}, r.walk, nil)
		r.fs.Inject(nil)
		r.check()
		if !failed {
			require.NoError(t, err)
			require.Greater(t, calls, 2)
			return
		}
		require.ErrorIs(t, err, ErrNotReplaced, "after %d calls", calls)
	}
}

// Records may lie further apart than a segment can express. They stay in separate segments.
func TestRewrite_RevisionsFarApart(t *testing.T) {
	r := newRig(t, 29)
	for range 4 {
		r.append(20)
		require.NoError(t, r.log.Flush())
		require.NoError(t, r.log.Seal())
		r.main += math.MaxUint32 / 2
	}
	r.drop(0.9)
	for more := true; more; {
		var err error
		more, err = r.log.Rewrite(Gap{}, r.walk, nil)
		require.NoError(t, err)
	}
	r.check()
	r.open()
	r.check()
}

// Records that were adopted before a crash are adopted again, and more with them.
func TestLog_AdoptAgain(t *testing.T) {
	for segments := 10; segments < 50; segments += 3 {
		r := newRig(t, 31)
		r.append(40)
		old := r.needed
		r.needed, r.log = nil, New(r.options())
		for range segments {
			r.append(1)
			require.NoError(t, r.log.Flush())
			require.NoError(t, r.log.Seal())
		}
		for _, n := range []int{len(old) / 2, len(old)} {
			require.NoError(t, r.log.Adopt(old[0].Revision.Main, func(add func(*Record) error) (int64, error) {
				for i := range old[:n] {
					if err := add(&old[i]); err != nil {
						return 0, err
					}
				}
				return old[n-1].Revision.Main + 1, nil
			}))
		}
		r.needed = append(old, r.needed...)
		r.check()
	}
}

// Records are dropped while they move into a segment. They are garbage of it.
func TestLog_AdoptCountsWhatIsDroppedMeanwhile(t *testing.T) {
	r := newRig(t, 61)
	r.append(40)
	old := r.needed
	r.log = New(r.options())
	r.log.Counted()
	end := r.log.BeginAdopt()
	require.NoError(t, r.log.Adopt(old[0].Revision.Main, func(add func(*Record) error) (int64, error) {
		for i := range old {
			if err := add(&old[i]); err != nil {
				return 0, err
			}
		}
		r.needed = slices.Clone(old)
		r.drop(1)
		return r.main + 1, nil
	}))
	end()
	more, err := r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	require.True(t, more)
	r.check()
}

func TestReader_SameNoticesASegmentThatIsGone(t *testing.T) {
	r := newRig(t, 37)
	r.append(10)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Seal())
	kept := r.needed
	r.append(10)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Seal())
	before := r.log.NewReader()
	defer before.Close()
	for _, one := range r.needed[len(kept):] {
		r.log.Drop([]Dropped{{one.Revision, len(one.Value)}})
	}
	r.needed = kept
	more, err := r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	require.True(t, more)
	after := r.log.NewReader()
	defer after.Close()
	require.False(t, after.Same(before))
}

// A record that was in memory may have been written, dropped and removed since the earlier reader was made.
func TestReader_SameNoticesARecordOfMemoryThatIsGone(t *testing.T) {
	r := newRig(t, 53)
	r.append(10)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Seal())
	kept := r.needed
	r.append(10)
	before := r.log.NewReader()
	defer before.Close()
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Seal())
	for _, one := range r.needed[len(kept):] {
		r.log.Drop([]Dropped{{one.Revision, len(one.Value)}})
	}
	r.needed = kept
	more, err := r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	require.True(t, more)
	after := r.log.NewReader()
	defer after.Close()
	require.False(t, after.Same(before))
}

// Records are dropped while a Rewrite waits for a flush to put the new segment in its place. They are garbage of the new segment.
func TestRewrite_CountsWhatIsDroppedMeanwhile(t *testing.T) {
	r := newRig(t, 59)
	var armed atomic.Bool
	syncing, resume := make(chan struct{}), make(chan struct{})
	o := r.options()
	o.FS = errorfs.Wrap(r.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && armed.CompareAndSwap(true, false) {
			close(syncing)
			<-resume
		}
		return nil
	}))
	r.log = New(o)
	require.NoError(t, r.log.Open(r.newest))
	r.append(60)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Seal())
	r.drop(0.7)
	r.append(1)
	flushed, rewritten := make(chan error, 1), make(chan error, 1)
	needed := slices.Clone(r.needed)
	go func() {
		_, err := r.log.Rewrite(Gap{}, func(from, to int64, fn func(Revision) error) error {
			armed.Store(true)
			go func() { flushed <- r.log.Flush() }()
			<-syncing
			return (&rig{needed: needed}).walk(from, to, fn)
		}, nil)
		rewritten <- err
	}()
	<-syncing
	time.Sleep(20 * time.Millisecond) // until the Rewrite waits for the flush
	r.drop(1)
	close(resume)
	require.NoError(t, <-flushed)
	require.NoError(t, <-rewritten)
	require.NoError(t, r.log.Seal())
	for more := true; more; {
		var err error
		more, err = r.log.Rewrite(Gap{}, r.walk, nil)
		require.NoError(t, err)
	}
	var live int64
	for _, one := range r.needed {
		live += recordBytes + int64(len(one.Value))
	}
	require.Less(t, r.log.Bytes(), 2*live+2*headerBytes)
	r.check()
}

// Records are replaced at random, and the garbage is given back after each round, as after a compaction. The log keeps to its bound, and
// writes little for that.
func TestRewrite_WritesLittleForTheSpaceThatItGivesBack(t *testing.T) {
	r := newRig(t, 71)
	o := r.options()
	o.Bytes = 32 << 10
	r.log = New(o)
	require.NoError(t, r.log.Open(r.newest))
	const records, bytes = 4000, 500
	put := func() {
		r.main++
		one := Record{Revision: Revision{Main: r.main}, Value: make([]byte, bytes)}
		r.log.Append([]Record{one})
		r.needed = append(r.needed, one)
	}
	for range records {
		put()
	}
	var again, freed int64 // records that a Rewrite has written, and that became garbage
	for range 40 {
		replaced := map[int64]bool{}
		for range records / 4 {
			replaced[r.needed[r.random.IntN(records)].Revision.Main] = true
		}
		var dropped []Dropped
		r.needed = slices.DeleteFunc(r.needed, func(one Record) bool {
			if replaced[one.Revision.Main] {
				dropped = append(dropped, Dropped{one.Revision, bytes})
			}
			return replaced[one.Revision.Main]
		})
		for range dropped {
			put()
		}
		require.NoError(t, r.log.Flush())
		r.log.Drop(dropped)
		freed += int64(len(dropped))
		for more := true; more; {
			var err error
			more, err = r.log.Rewrite(Gap{}, func(from, to int64, fn func(Revision) error) error {
				return r.walk(from, to, func(rev Revision) error { again++; return fn(rev) })
			}, nil)
			require.NoError(t, err)
		}
		require.Less(t, r.log.Bytes(), int64(2*records*(recordBytes+bytes))+2*o.Bytes)
	}
	r.check()
	t.Logf("%d records were written again for %d that became garbage", again, freed)
	require.Less(t, 2*again, freed)
}

// fill appends transactions with one record each, all of the same size, and flushes them.
func (r *rig) fill(transactions int) {
	for range transactions {
		r.main++
		one := Record{Revision: Revision{Main: r.main}, Value: make([]byte, 1000)}
		r.log.Append([]Record{one})
		r.needed = append(r.needed, one)
	}
	require.NoError(r.t, r.log.Flush())
}

// shrink gives all garbage back, and compares the size of the log with its bound.
func (r *rig) shrink() {
	for more := true; more; {
		var err error
		more, err = r.log.Rewrite(Gap{}, r.walk, nil)
		require.NoError(r.t, err)
	}
	var live int64
	for _, one := range r.needed {
		live += recordBytes + int64(len(one.Value))
	}
	require.Less(r.t, r.log.Bytes(), 2*(live+r.options().Bytes))
	r.check()
}

// A log has become small, and new segments have become small with it. The old ones are replaced nevertheless.
func TestRewrite_ReplacesSegmentsThatAreLargerThanNewOnes(t *testing.T) {
	r := newRig(t, 79)
	o := r.options()
	o.Bytes = 1 << 20
	r.log = New(o)
	require.NoError(t, r.log.Open(r.newest))
	r.fill(1500)
	require.NoError(t, r.log.Close(true))
	r.open()
	r.drop(0.7)
	r.shrink()
}

// The disk has no room for the replacement that would save most. Smaller ones make room for it.
func TestRewrite_OnANearlyFullDisk(t *testing.T) {
	r := newRig(t, 73)
	r.fill(1000)
	r.drop(0.9)
	r.fs.SetCapacity(r.fs.Used() + 20<<10)
	r.shrink()
}

// A record whose revision has flipped bits is damage, and not a record that does not exist.
func TestReader_AFlippedRevisionIsDamage(t *testing.T) {
	r := newRig(t, 41)
	for main := int64(1); main <= 9; main++ {
		r.needed = append(r.needed, Record{Revision: Revision{Main: main}, Value: make([]byte, 100)})
	}
	r.log.Append(r.needed)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Close(true))
	names, err := r.fs.List("log")
	require.NoError(t, err)
	whole := r.fs
	const flipped = 7 // of r.needed; main − from is 7, so that three bits make it smaller
	for bit := range 64 {
		r.fs = whole.KillImage()
		require.NoError(t, r.fs.Flip("log/"+names[0], headerBytes+flipped*(recordBytes+100)+8+int64(bit/8), 1<<(bit%8)))
		l := New(r.options())
		require.NoError(t, l.Open(r.newest))
		read := l.NewReader()
		_, err := read.Read(r.needed[flipped].Revision)
		var damage *DamageError
		require.ErrorAs(t, err, &damage, "bit %d", bit)
		require.NoError(t, read.Close())
		require.NoError(t, l.Close(true))
	}
}

// A start finds out that a segment is missing, whichever it is.
func TestLog_OpenFindsAMissingSegment(t *testing.T) {
	r := newRig(t, 43)
	for range 4 {
		r.append(20)
		require.NoError(t, r.log.Flush())
		r.drop(0.2)
		require.NoError(t, r.log.Seal())
	}
	require.NoError(t, r.log.RewriteAll(r.walk, func(int64) error { return nil }))
	require.NoError(t, r.log.Close(true))
	names, err := r.fs.List("log")
	require.NoError(t, err)
	require.Greater(t, len(names), 3)
	whole := r.fs
	for _, name := range names {
		r.fs = whole.KillImage()
		require.NoError(t, r.fs.Remove("log/"+name))
		require.ErrorContains(t, New(r.options()).Open(r.newest), "missing", name)
	}
}

// After a failed flush, its bytes may be in the memory of the kernel only, and be lost later. That is no damage, because they are behind the last
// durable record.
func TestVerify_IgnoresWhatAFailedSyncHasLost(t *testing.T) {
	r := newRig(t, 47)
	for r.main = range 10 {
		r.needed = append(r.needed, Record{Revision: Revision{Main: r.main}, Value: []byte("small")})
	}
	r.log.Append(r.needed)
	require.NoError(t, r.log.Flush())
	r.log.Append([]Record{{Revision: Revision{Main: r.main + 1}, Value: []byte("lost")}})
	r.fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpSync {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, r.log.Flush(), syscall.EIO)
	r.fs.Inject(nil)
	r.fs = r.fs.KillImage()
	r.open()
	require.NoError(t, r.log.Close(true))
	r.fs = r.fs.CrashImage(disk.LoseAll{})
	names, err := r.fs.List("log")
	require.NoError(t, err)
	for _, name := range names {
		require.NoError(t, Verify(r.fs, "log/"+name, nil))
	}
	r.open()
	r.check()
	read := r.log.NewReader()
	defer read.Close()
	_, err = read.Read(Revision{Main: r.main - 1, Sub: 1})
	require.ErrorIs(t, err, ErrNotFound)
}

// A flush fills a segment and writes its index. Then the sync fails, or the power is cut. The earlier records stay readable, also in copies of the
// segment, and also when the kernel has dropped the bytes that the sync has lost.
func TestVerify_AfterASealThatWasCut(t *testing.T) {
	t.Run("failed sync", func(t *testing.T) { cutSeals(t, (*disk.FS).KillImage) })
	t.Run("power cut", func(t *testing.T) {
		seed := uint64(0)
		cutSeals(t, func(fs *disk.FS) *disk.FS { seed++; return fs.CrashImage(disk.Random(seed)) })
	})
}

func cutSeals(t *testing.T, left func(*disk.FS) *disk.FS) {
	for seed := range uint64(40) {
		r := newRig(t, seed)
		r.append(3)
		require.NoError(t, r.log.Flush())
		var records []Record // which are not needed after the crash
		for main := r.main + 1; main <= r.main+200; main++ {
			records = append(records, Record{Revision: Revision{Main: main}, Value: make([]byte, 1000)})
		}
		r.log.Append(records)
		r.fs.Inject(func(op disk.Op, _ string) error {
			if op == disk.OpSync {
				return syscall.EIO
			}
			return nil
		})
		require.ErrorIs(t, r.log.Flush(), syscall.EIO)
		r.fs.Inject(nil)
		r.fs = left(r.fs)
		r.open()
		r.fs = r.fs.CrashImage(disk.Random(seed + 1)) // what is left once the kernel reads the file again
		r.verify()
		r.open()
		r.check()
	}
}

// Each segment has a sixteenth of the full size, and no garbage.
func TestRewrite_LimitsTheNumberOfSegments(t *testing.T) {
	r := newRig(t, 1)
	for r.main = 1; r.main <= 2*defaultFiles; r.main++ {
		r.needed = append(r.needed, Record{Revision: Revision{Main: r.main}, Value: make([]byte, 4<<10)})
		r.log.Append(r.needed[len(r.needed)-1:])
		require.NoError(t, r.log.Flush())
		require.NoError(t, r.log.Seal())
	}
	for more := true; more; {
		var err error
		more, err = r.log.Rewrite(Gap{}, r.walk, nil)
		require.NoError(t, err)
	}
	names, err := r.fs.List("log")
	require.NoError(t, err)
	require.InDelta(t, defaultFiles-8, len(names), 8)
	r.check()
}

// Some records are dropped after the choice of the segments but before the walk, and others after the walk.
func TestRewrite_CountsConcurrentDropsOnce(t *testing.T) {
	r := newRig(t, 1)
	r.fill(60)
	require.NoError(t, r.log.Seal())
	r.drop(0.7)
	more, err := r.log.Rewrite(Gap{}, func(from, to int64, fn func(Revision) error) error {
		r.drop(0.3)
		defer r.drop(0.3)
		return r.walk(from, to, fn)
	}, nil)
	require.NoError(t, err)
	require.True(t, more)
	require.EqualValues(t, len(r.needed)*(recordBytes+1000), liveBytes(r.log.mu.now.parts))
}

// A crash has taken back the last revisions of a rewritten segment, and they are written again into the next one. A
// replacement of the first segment must not replace the second one.
func TestRewrite_EndsWhereTheNextSegmentBegins(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r := newRig(t, 1)
		r.fill(50)
		require.NoError(t, r.log.Seal())
		r.dropFirst(40)
		r.rewrite()
		require.NoError(t, r.log.Close(true))
		r.needed, r.main = r.needed[:8], 48
		r.open()
		r.fill(5)
		if restart {
			require.NoError(t, r.log.Close(true))
			r.open()
		}
		r.dropFirst(7)
		r.rewrite()
		r.check()
	}
}

func TestRewrite_FailsIfANeededRecordIsMissing(t *testing.T) {
	r := newRig(t, 1)
	r.fill(10)
	require.NoError(t, r.log.Seal())
	r.dropFirst(9)
	r.needed = append(r.needed, Record{Revision: Revision{10, 1}})
	_, err := r.log.Rewrite(Gap{}, r.walk, nil)
	require.ErrorIs(t, err, ErrNotFound)
}

// Before the count, all records look like garbage.
func TestRewrite_WaitsUntilTheRecordsAreCounted(t *testing.T) {
	r := newRig(t, 1)
	r.fill(10)
	require.NoError(t, r.log.Close(true))
	l := New(r.options())
	require.NoError(t, l.Open(r.newest))
	worked, err := l.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	require.False(t, worked)
}

// A second Adopt begins within the segment of the first one. A replacement of the first segment must not replace the second one.
func TestRewrite_EndsWhereAnAdoptedSegmentBegins(t *testing.T) {
	r := newRig(t, 1)
	for r.main < 20 {
		r.main++
		r.needed = append(r.needed, Record{Revision: Revision{Main: r.main}, Value: make([]byte, 1000)})
	}
	for _, records := range [][]Record{r.needed[:10], r.needed[8:]} {
		require.NoError(t, r.log.Adopt(records[0].Revision.Main, func(add func(*Record) error) (int64, error) {
			for i := range records {
				require.NoError(t, add(&records[i]))
			}
			return records[len(records)-1].Revision.Main + 1, nil
		}))
	}
	r.dropFirst(7)
	require.NoError(t, r.log.RewriteAll(r.walk, func(int64) error { return nil }))
	r.check()
}
