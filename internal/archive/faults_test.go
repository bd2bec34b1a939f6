package archive

import (
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/machine"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// A disk that fails is not tried again for each change: all entries that wait would be encoded each time.
func TestArchive_PausesAfterAFailure(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	a := Start(h.options(fs), h.log, 1)
	defer a.Close()
	h.whole(a)
	var tries atomic.Int64
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpWrite {
			tries.Add(1)
			return syscall.ENOSPC
		}
		return nil
	})
	for range 100 {
		a.Take(h.write())
		time.Sleep(time.Millisecond)
	}
	require.Less(t, tries.Load(), int64(10))
	fs.Inject(nil)
}

// fullDisk returns an archive with files that are older than the retention, on a disk that is full to the last byte.
func fullDisk(t *testing.T) (*history, *disk.FS, Options, *Writer) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base, o.SegmentBytes = func() time.Time { return now }, h.snapshot, 1000
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	for range 3 {
		require.NoError(t, w.AddBase(nil))
		for range 20 {
			w.Take(h.put(make([]byte, 1000)))
			require.NoError(t, w.Write())
		}
		now = now.Add(o.Retention)
	}
	fs.SetCapacity(fs.Used())
	return h, fs, o, w
}

// A full disk gets room from files that are older than the retention.
func TestWrite_DeletesOldFilesOnAFullDisk(t *testing.T) {
	h, fs, _, w := fullDisk(t)
	w.Take(h.put(make([]byte, 1000)))
	require.ErrorIs(t, w.Write(), syscall.ENOSPC)
	require.NoError(t, w.Write())
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// The member starts again while the disk is full. There is no room for the file owner either.
func TestWrite_DeletesOldFilesAfterAStartOnAFullDisk(t *testing.T) {
	h, fs, o, w := fullDisk(t)
	w.Close()
	h.put(make([]byte, 1000))
	o.Owner.ID = "second"
	require.NoError(t, NewWriter(o, h.log, uint64(len(h.log))).Write())
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// A member was killed while it wrote a base, and no file is old enough to be deleted.
func TestWrite_DeletesAnIncompleteBaseAfterAStartOnAFullDisk(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	o := h.options(fs)
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	w.Close()
	require.NoError(t, fs.WriteFile(fs.PathJoin(o.Dir, baseName(1, 1, o.Now())+partSuffix), make([]byte, 1<<20)))
	fs.SetCapacity(fs.Used())
	h.put(make([]byte, 1000))
	o.Owner.ID = "second"
	require.NoError(t, NewWriter(o, h.log, uint64(len(h.log))).Write())
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// After a failed write, only the entries that it has not written count against maxWaiting.
func TestWrite_FreesTheRoomOfWrittenEntriesAfterAnError(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	take := func(mebibytes int) {
		for range mebibytes {
			w.Take(h.put(make([]byte, 1<<20)))
		}
	}
	take(50)
	fs.SetCapacity(fs.Used())
	require.ErrorIs(t, w.Write(), syscall.ENOSPC)
	fs.SetCapacity(fs.Used() + 30<<20)
	require.ErrorIs(t, w.Write(), syscall.ENOSPC)
	require.Greater(t, w.Last(), uint64(20))
	require.Equal(t, w.Last(), w.Retained())
	take(20)
	fs.SetCapacity(0)
	require.NoError(t, w.Write())
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

func TestWrite_DeletesOldFilesAfterAStartWithAFullQuota(t *testing.T) {
	h, fs, o, w := fullDisk(t)
	w.Close()
	fs.SetCapacity(0)
	var deleted atomic.Bool
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRemove && strings.Contains(path, "base-") {
			deleted.Store(true)
		}
		if op == disk.OpWrite && !deleted.Load() {
			return syscall.EDQUOT
		}
		return nil
	})
	h.put(make([]byte, 1000))
	o.Owner.ID = "second"
	require.NoError(t, NewWriter(o, h.log, uint64(len(h.log))).Write())
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// Files that cannot be deleted do not keep the archive from new bases.
func TestAddBase_WithFilesThatStay(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base = func() time.Time { return now }, h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	for range 2 {
		require.NoError(t, w.AddBase(nil))
		now = now.Add(o.Retention)
	}
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpRemove {
			return syscall.EPERM
		}
		return nil
	})
	require.NoError(t, w.AddBase(nil))
}

// The power is cut at each call of the disk while a member writes entries, begins files, adds bases and deletes old ones.
// The log of the member keeps no more than it must. Each state since the oldest base can be restored.
func TestArchive_PowerCutAtEachStep(t *testing.T) {
	const steps = 6
	cuts := 0
	for at, whole := 1, false; !whole; at++ {
		h, fs := newHistory(t), disk.New()
		now, calls := time.Unix(1_000_000, 0), 0
		fs.Inject(func(op disk.Op, _ string) error {
			if op != disk.OpRead && op != disk.OpOpen {
				calls++
			}
			if calls >= at {
				return syscall.EIO
			}
			return nil
		})
		start := func(kept uint64) *Writer {
			o := h.options(fs)
			o.Now, o.Base, o.SegmentBytes = func() time.Time { return now }, h.snapshot, 300
			last := uint64(len(h.log))
			return NewWriter(o, h.log[min(kept, last):], last)
		}
		w := start(0)
		step := func(i int) error {
			now = now.Add(20 * time.Minute)
			if err := w.Write(); err != nil || i%2 == 0 {
				return err
			}
			return w.AddBase(nil)
		}
		whole = true
		for i := range steps {
			for range 3 {
				w.Take(h.write())
			}
			if step(i) == nil {
				continue
			}
			require.True(t, whole, "after the cut, the disk works")
			whole = false
			cuts++
			fs = fs.CrashImage(disk.Random(uint64(at)))
			w = start(w.Retained())
			require.NoError(t, step(i))
		}
		w.Close()
		fs.Inject(nil)
		bases, _, err := list(fs, "archive")
		require.NoError(t, err)
		last := h.machine.View().Keys.Revision
		h.requireRevision(fs, bases[0].revision+h.rng.Int64N(last-bases[0].revision+1))
		h.requireRevision(fs, last)
	}
	require.Greater(t, cuts, 50)
}

// The end of the archive is damaged. A restore names the file: of a revision that is lost, and of the newest state before it.
func TestRestore_NamesADamagedFile(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	for range 10 {
		w.Take(h.put(nil))
	}
	require.NoError(t, w.Write())
	path := "archive/" + segmentName(1)
	b, err := fs.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, fs.Flip(path, int64(len(b)/2), 1))
	last := h.machine.View().Keys.Revision
	_, err = Restore(fs, "archive", Moment{Revision: last}, "scratch", io.Discard)
	require.ErrorContains(t, err, "bytes of "+path+" are damaged")
	got, err := Restore(fs, "archive", Moment{Time: time.Now().Add(time.Hour)}, "scratch", io.Discard)
	require.NoError(t, err)
	require.Less(t, got.Revision, last)
	require.Contains(t, got.Unread, path)

	w.segment = nil // the next file begins behind the damage
	w.Take(h.put(nil))
	require.NoError(t, w.Write())
	_, err = Restore(fs, "archive", Moment{Revision: last + 1}, "scratch", io.Discard)
	require.ErrorContains(t, err, "bytes of "+path+" are damaged")
	var gap *GapError
	require.ErrorAs(t, err, &gap)
}

// A base is damaged. Without it, the restore begins with the one before.
func TestRestore_WithoutADamagedBase(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	w.Take(h.put(nil))
	require.NoError(t, w.Write())
	h.base(fs)
	bases, _, err := list(fs, "archive")
	require.NoError(t, err)
	path := "archive/" + bases[1].name
	require.NoError(t, fs.Flip(path, 5000, 1))
	_, err = Restore(fs, "archive", Moment{Revision: bases[1].revision}, "scratch", io.Discard)
	require.ErrorContains(t, err, path+" is damaged")
	require.ErrorContains(t, err, "move the file away")
	require.NoError(t, fs.Remove(path))
	h.requireRevision(fs, bases[1].revision)
}

// The clock was a day ahead for a while. The state of a later time is not the one that is found, and the result says so.
func TestRestore_AfterAClockThatWasAhead(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base = func() time.Time { return now }, h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	for _, step := range []time.Duration{time.Minute, 24 * time.Hour, -24 * time.Hour, time.Hour} {
		now = now.Add(step)
		w.Take(h.put(nil))
		require.NoError(t, w.Write())
		w.endSegment()
	}
	for minutes, setBack := range map[int]bool{0: false, 5: true} {
		got, err := Restore(fs, "archive", Moment{Time: time.Unix(1_000_000+int64(60*minutes), 0)}, "scratch", io.Discard)
		require.NoError(t, err)
		require.Equal(t, setBack, got.SetBack)
	}
}

// The next base does not fit, and the files that it has to replace expire only after several days.
func TestAddBase_GetsRoomFromBasesThatExpireLater(t *testing.T) {
	const day = 24 * time.Hour
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base, o.Retention = func() time.Time { return now }, h.snapshot, 7*day
	w := NewWriter(o, h.log, 1)
	for range 4 {
		now = now.Add(day)
		w.Take(h.put(make([]byte, 1000)))
		require.NoError(t, w.Write())
		require.NoError(t, w.AddBase(nil))
	}
	w.Take(h.put(make([]byte, 1000)))
	require.NoError(t, w.Write())
	fs.SetCapacity(fs.Used() + 4096)
	require.ErrorIs(t, w.AddBase(nil), syscall.ENOSPC)
	require.EqualValues(t, 1, w.FailedBases())
	for end := now.Add(8 * day); now.Before(end); now = now.Add(time.Minute) {
		_ = w.Write() // the disk may be full
	}
	require.NoError(t, w.AddBase(nil))
	require.Zero(t, w.FailedBases())
}

// A failed read is not reported as a file of another format.
func TestRestore_ReturnsTheErrorOfARead(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	w.Close()
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRead && strings.Contains(path, "entries-") {
			return syscall.EIO
		}
		return nil
	})
	_, err := Restore(fs, "archive", Moment{Revision: 1}, "scratch", io.Discard)
	require.ErrorIs(t, err, syscall.EIO)
}

func TestReplay_NamesAFullDiskOnce(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	w.Close()
	_, err := Replay(fs, "archive", Moment{Revision: 1}, "scratch", func(s *store.Store, _ *machine.View) error {
		b := s.NewBatch()
		b.SetMeta("name", []byte("value"))
		require.NoError(t, b.Commit())
		fs.SetCapacity(fs.Used())
		return s.Flush()
	})
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Equal(t, 1, strings.Count(err.Error(), syscall.ENOSPC.Error()), "%v", err)
}
