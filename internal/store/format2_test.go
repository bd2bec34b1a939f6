package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/test/sim/disk"
)

// A store of format 2 is read at once, and its records move into segments. A crash during the move loses nothing.
func TestFormat2_RecordsMoveIntoSegments(t *testing.T) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, MemTableBytes: 1 << 20, SegmentBytes: 50 << 10, DisableAutomaticCompactions: true}
	old := o
	old.InEngine = true
	s, err := Open(old)
	require.NoError(t, err)
	var want []string
	for main := int64(1); main <= 300; main++ {
		value := fmt.Sprintf("%01000d", main)
		put(t, s, main, value)
		want = append(want, fmt.Sprintf("%v=%s", Revision{Main: main}, value))
	}
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
	require.NoError(t, s.Close())

	s, err = Open(o)
	require.NoError(t, err)
	check := func(s *Store) {
		t.Helper()
		require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
		for _, main := range []int64{1, 150, int64(len(want))} {
			value, _, err := s.Record(Revision{Main: main}, nil)
			require.NoError(t, err)
			require.Equal(t, want[main-1], fmt.Sprintf("%v=%s", Revision{Main: main}, value))
		}
	}
	check(s)
	put(t, s, 301, "new")
	want = append(want, "301/0=new")
	check(s)
	require.NoError(t, s.Flush())
	for more := true; more; {
		more, err = s.adopt(nil)
		require.NoError(t, err)
		check(s)
		for _, how := range []disk.Crash{disk.LoseAll{}, disk.KeepAll{}} {
			o := o
			o.FS = fs.CrashImage(how)
			after, err := Open(o)
			require.NoError(t, err)
			check(after)
			require.NoError(t, after.Compact())
			require.False(t, after.inEngine.Load())
			check(after)
			require.NoError(t, after.Close())
		}
	}
	require.False(t, s.inEngine.Load())
	check(s)

	// And back, for a member of the first released version.
	require.NoError(t, s.CopyToFormat2(t.Context(), "copy", nil))
	old.Dir = "copy"
	back, err := Open(old)
	require.NoError(t, err)
	check(back)
	a, ok, err := back.Applied()
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, int64(301), a.Revision)
	require.NoError(t, back.Close())
	require.NoError(t, s.Close())
}

// copyIntoSegment does the first half of a move for the records below a main revision: they stay in the engine, too.
func copyIntoSegment(t *testing.T, s *Store, to int64) {
	require.NoError(t, s.records.Adopt(1, func(add func(*segment.Record) error) (int64, error) {
		c := s.Records(Revision{}, Revision{Main: to})
		for c.Next() {
			value, err := c.Value()
			require.NoError(t, err)
			require.NoError(t, add(&segment.Record{Revision: c.Revision(), Value: value}))
		}
		return to, c.Close()
	}))
}

// A crash leaves a moved segment, and its records in the engine. The second move begins one record later.
func TestFormat2_MoveAfterACrashAndACompactionLosesNothing(t *testing.T) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, SegmentBytes: 50 << 10, DisableAutomaticCompactions: true, InEngine: true}
	s, err := Open(o)
	require.NoError(t, err)
	for main := int64(1); main <= 300; main++ {
		put(t, s, main, strings.Repeat("x", 1000))
	}
	require.NoError(t, s.Close())
	o.InEngine = false
	s, err = Open(o)
	require.NoError(t, err)
	put(t, s, 301, strings.Repeat("x", 1000))
	require.NoError(t, s.Flush())
	copyIntoSegment(t, s, 53)
	o.FS = fs.CrashImage(disk.LoseAll{})
	require.NoError(t, s.Close())

	s, err = Open(o)
	require.NoError(t, err)
	c := s.NewCounter()
	c.Add(Revision{Main: 301}, 1000)
	require.NoError(t, c.Close())
	s.Counted()
	b := s.NewBatch()
	b.DeleteRecord(Revision{Main: 1}, false, 1000)
	require.NoError(t, b.Commit())
	want := scan(t, s.Records(Revision{}, Revision{}))
	require.Len(t, want, 300)
	require.NoError(t, s.Defragment(t.Context(), nil))
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
	require.NoError(t, s.Close())
	s, err = Open(o)
	require.NoError(t, err)
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
	require.NoError(t, s.Close())
}

// Records may lie further apart than a segment can express. A disk that is full meanwhile does not end the store.
func TestFormat2_RecordsFarApartMoveOnceTheDiskHasRoom(t *testing.T) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true}
	old := o
	old.InEngine = true
	s, err := Open(old)
	require.NoError(t, err)
	for _, main := range []int64{1, 2, 1 << 33, 1<<33 + 1, 1 << 35} {
		put(t, s, main, strings.Repeat("x", 1000))
	}
	want := scan(t, s.Records(Revision{}, Revision{}))
	require.NoError(t, s.Close())
	s, err = Open(o)
	require.NoError(t, err)
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpWrite && strings.Contains(path, segment.Suffix) {
			return syscall.ENOSPC
		}
		return nil
	})
	require.ErrorIs(t, s.tidy(), segment.ErrNotReplaced)
	fs.Inject(nil)
	require.NoError(t, s.tidy())
	require.False(t, s.inEngine.Load())
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
	require.NoError(t, s.Close())
	require.Equal(t, want, scan(t, open(t, fs).Records(Revision{}, Revision{})))
}

// The space of a record that has moved is given back when the record is deleted, before a restart too.
func TestFormat2_MovedRecordsAreCountedOnce(t *testing.T) {
	o := Options{FS: disk.New(), Dir: testDir, SegmentBytes: 100_000, InEngine: true}
	s, err := Open(o)
	require.NoError(t, err)
	for main := int64(1); main <= 300; main++ {
		put(t, s, main, strings.Repeat("x", 1000))
	}
	require.NoError(t, s.Close())
	o.InEngine = false
	s, err = Open(o)
	require.NoError(t, err)
	defer s.Close()
	for range 100 { // the records must not move while the owner still counts
		if !s.inEngine.Load() {
			break
		}
		time.Sleep(time.Millisecond)
	}
	c := s.NewCounter()
	for main := int64(1); main <= 300; main++ {
		c.Add(Revision{Main: main}, 1000)
	}
	require.NoError(t, c.Close())
	s.Counted()
	require.Eventually(t, func() bool { return !s.inEngine.Load() }, time.Minute, time.Millisecond)
	b := s.NewBatch()
	for main := int64(1); main < 300; main++ {
		b.DeleteRecord(Revision{Main: main}, false, 1000)
	}
	require.NoError(t, b.Commit())
	s.Reclaim()
	require.Eventually(t, func() bool { return s.records.Bytes() < 10_000 }, time.Minute, 5*time.Millisecond)
}

// A snapshot may replace a store while a cursor is being made.
func TestFormat2_RetireClosesNothingUnderACursor(t *testing.T) {
	for when := 1; when <= 3; when++ {
		s, err := Open(Options{FS: disk.New(), Dir: testDir, InEngine: true})
		require.NoError(t, err)
		put(t, s, 1, "one")
		retired, calls, enter := make(chan error, 1), 0, s.reader.enter
		s.reader.enter = func() error {
			if calls++; calls == when {
				go func() { retired <- s.Retire() }()
				time.Sleep(20 * time.Millisecond)
			}
			return enter()
		}
		if err := s.Records(Revision{}, Revision{}).Close(); err != nil {
			require.ErrorIs(t, err, ErrReplaced)
		}
		if calls < when {
			retired <- s.Retire()
		}
		require.NoError(t, <-retired, "at call %d", when)
	}
}

// A read that fails in the middle of a transaction is not the end of the records.
func TestFormat2_AFailedReadEndsNoMove(t *testing.T) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true, InEngine: true}
	s, err := Open(o)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(5, 5))
	for main := int64(1); main <= 3; main++ {
		b := s.NewBatch()
		for sub := range int64(50) {
			b.SetRecord(Revision{Main: main, Sub: sub}, false, []byte(noise(rng, 1000)), nil)
		}
		require.NoError(t, b.Commit())
	}
	want := scan(t, s.Records(Revision{}, Revision{}))
	require.NoError(t, s.Close())
	o.InEngine = false
	for reads, failed := 0, true; failed; reads++ {
		fs := fs.KillImage()
		o.FS = fs
		s, err := Open(o)
		require.NoError(t, err)
		left := reads
		failed = false
		fs.Inject(func(op disk.Op, path string) error {
			if op != disk.OpRead || !strings.HasSuffix(path, tableSuffix) {
				return nil
			}
			left--
			failed = failed || left < 0
			if left < 0 {
				return syscall.EIO
			}
			return nil
		})
		_, err = s.adopt(nil)
		fs.Inject(nil)
		require.Equal(t, failed, err != nil, "after %d reads: %v", reads, err)
		require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})), "after %d reads", reads)
		require.NoError(t, s.Close())
	}
}

// On a full disk, the copy ends with an error. It does not wait for an engine that has given up.
func TestFormat2_CopyEndsOnAFullDisk(t *testing.T) {
	fs, rng := disk.New(), rand.New(rand.NewPCG(1, 1))
	s := open(t, fs)
	for main := int64(1); main <= 200; main++ {
		put(t, s, main, noise(rng, 100_000))
	}
	require.NoError(t, s.Flush())
	fs.SetCapacity(fs.Used() + 6<<20)
	ends(t, func() error { return s.CopyToFormat2(t.Context(), "copy", nil) })
	fs.SetCapacity(0) // Close writes the index of a segment
	require.NoError(t, s.Close())
}

// A move deletes whole transactions from the engine, so a full segment must not end within one.
func TestFormat2_MoveKeepsTransactionsWhole(t *testing.T) {
	o := Options{FS: disk.New(), Dir: testDir, SegmentBytes: 100, DisableAutomaticCompactions: true, InEngine: true}
	s, err := Open(o)
	require.NoError(t, err)
	b := s.NewBatch()
	for i := range int64(15) {
		b.SetRecord(Revision{Main: 1 + i/5, Sub: i % 5}, false, fmt.Appendf(nil, "%040d", i), nil)
	}
	require.NoError(t, b.Commit())
	want := scan(t, s.Records(Revision{}, Revision{}))
	require.NoError(t, s.Close())

	o.InEngine = false
	s, err = Open(o)
	require.NoError(t, err)
	require.NoError(t, s.tidy())
	require.False(t, s.inEngine.Load())
	require.Equal(t, want, scan(t, s.Records(Revision{}, Revision{})))
	require.NoError(t, s.Close())
}

// openFormat2 returns a store that has one transaction in the engine, with the values a, b and c.
func openFormat2(t *testing.T) *Store {
	fs := disk.New()
	s, err := Open(Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true, InEngine: true})
	require.NoError(t, err)
	b := s.NewBatch()
	for sub, value := range []string{"a", "b", "c"} {
		b.SetRecord(Revision{Main: 1, Sub: int64(sub)}, false, []byte(value), nil)
	}
	require.NoError(t, b.Commit())
	require.NoError(t, s.Close())
	return open(t, fs)
}

func TestFormat2_AStoppedMoveLosesNoRecord(t *testing.T) {
	s := openFormat2(t)
	defer s.Close()
	s.tidying.ended = make(chan struct{})
	_, err := s.adopt(s.tidying.stop)
	require.ErrorIs(t, err, errStopped)
	require.Equal(t, []string{"1/0=a", "1/1=b", "1/2=c"}, scan(t, s.Records(Revision{}, Revision{})))
}

// A stop of the member cancels a defragmentation, and waits for its end before it closes the store.
func TestFormat2_DefragmentStopsWaitingForTheMoveWhenCancelled(t *testing.T) {
	var s *Store
	moving := make(chan struct{})
	s = openUnmoved(t, Options{FS: disk.New(), Dir: testDir, Pace: func() func() {
		return sync.OnceFunc(func() {
			close(moving)
			<-s.tidying.ended
		})
	}}, 3)
	defer s.Close()
	s.Counted()
	<-moving
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, returns(t, func() error { return s.Defragment(ctx, nil) }), context.DeadlineExceeded)
	require.NoError(t, s.alive())
}

// In a segment, the record would count as needed.
func TestFormat2_ADeletedRecordDoesNotMove(t *testing.T) {
	s := openFormat2(t)
	defer s.Close()
	b := s.NewBatch()
	b.DeleteRecord(Revision{Main: 1}, false, 1)
	require.NoError(t, b.Commit())
	require.NoError(t, s.tidy())
	_, _, err := s.Record(Revision{Main: 1}, nil)
	require.ErrorIs(t, err, ErrNotFound)
}

// The cursor of the move still has a record that is deleted after the cursor was opened. That record is garbage in the segment.
func TestFormat2_MoveCountsARecordDeletedAtItsBeginningAsGarbage(t *testing.T) {
	s := openUnmoved(t, Options{FS: disk.New(), Dir: testDir, DisableAutomaticCompactions: true}, 2)
	defer s.Close()
	s.records.Counted()
	alive := s.reader.alive
	s.reader.alive = func() error { // the first step of the cursor calls it
		s.reader.alive = alive
		b := s.NewBatch()
		b.DeleteRecord(Revision{Main: 1}, false, 100_000)
		return b.Commit()
	}
	_, err := s.adopt(nil)
	require.NoError(t, err)
	require.Greater(t, s.records.Bytes(), int64(200_000))
	require.NoError(t, s.Defragment(t.Context(), nil))
	require.Less(t, s.records.Bytes(), int64(110_000))
}

func TestFormat2_CopyKeepsTombstones(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	b := s.NewBatch()
	b.SetRecord(Revision{Main: 1}, true, []byte("key"), nil)
	require.NoError(t, b.Commit())
	require.NoError(t, s.CopyToFormat2(t.Context(), "copy", func(to *Store) error {
		require.Equal(t, []string{"1/0=key gone"}, scan(t, to.Records(Revision{}, Revision{})))
		return nil
	}))
}

func TestFormat2_CopyReturnsTheErrorOfARead(t *testing.T) {
	failEachRead(t, largeEntries(t), func(s *Store, failed func() bool) {
		err := s.CopyToFormat2(t.Context(), "copy", nil)
		require.Equal(t, failed(), err != nil, "error: %v", err)
	})
}

// A small copy is in memory until Close flushes it.
func TestFormat2_CopyReturnsTheErrorOfClose(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	put(t, s, 1, "value")
	err := s.CopyToFormat2(t.Context(), "copy", func(to *Store) error {
		to.damage(syscall.EIO)
		return nil
	})
	require.ErrorIs(t, err, syscall.EIO)
}
