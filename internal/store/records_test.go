package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/test/sim/disk"
)

// A flush may write the records of a batch into a segment before the engine has their entries. The segment is not replaced without them.
func TestTidy_KeepsTheRecordsOfABatchThatIsBeingCommitted(t *testing.T) {
	var during func()
	s, err := Open(Options{FS: disk.New(), Dir: testDir, SegmentBytes: 50 << 10, DisableAutomaticCompactions: true,
		AroundCommit: func(commit func() error) error {
			if during != nil {
				during()
			}
			return commit()
		}})
	require.NoError(t, err)
	b := s.NewBatch()
	for main := int64(1); main <= 40; main++ {
		put(t, s, main, strings.Repeat("x", 1000))
		if main < 40 {
			b.DeleteRecord(Revision{Main: main}, false, 1000)
		}
	}
	require.NoError(t, s.Flush())
	require.NoError(t, s.records.Seal())
	require.NoError(t, b.Commit())
	tidied := make(chan error, 1)
	during = func() {
		during = nil
		require.NoError(t, s.records.Flush())
		require.NoError(t, s.records.Seal())
		go func() { tidied <- s.tidy() }()
		time.Sleep(100 * time.Millisecond) // long enough to replace the segments, if nothing waits
	}
	put(t, s, 41, "new")
	require.NoError(t, <-tidied)
	value, _, err := s.Record(Revision{Main: 41}, nil)
	require.NoError(t, err)
	require.Equal(t, "new", string(value))
	require.NoError(t, s.Close())
}

// A member that stops does not wait until all segments are rewritten.
func TestDefragment_EndsWithItsContext(t *testing.T) {
	s, err := Open(Options{FS: disk.New(), Dir: testDir, SegmentBytes: 20_000, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	defer s.Close()
	b := s.NewBatch()
	for main := int64(1); main <= 300; main++ {
		put(t, s, main, strings.Repeat("x", 1000))
		if main%3 == 0 {
			b.DeleteRecord(Revision{Main: main}, false, 1000)
		}
	}
	require.NoError(t, s.Flush())
	require.NoError(t, b.Commit())
	ctx, stop := context.WithCancel(t.Context())
	parts := 0
	require.ErrorIs(t, s.Defragment(ctx, func(int64) error {
		if parts++; parts == 3 { // the tables are one part
			stop()
		}
		return nil
	}), context.Canceled)
	require.Equal(t, 3, parts)
}

// Each copy ends a segment. A member that makes many copies does not run out of descriptors.
func TestCheckpoint_MergesSmallSegments(t *testing.T) {
	fs := disk.New()
	s, err := Open(Options{FS: fs, Dir: testDir})
	require.NoError(t, err)
	defer s.Close()
	s.Counted()
	segments := func() (n int) {
		names, err := fs.List(testDir)
		require.NoError(t, err)
		for _, name := range names {
			if strings.HasSuffix(name, segment.Suffix) {
				n++
			}
		}
		return n
	}
	for main := int64(1); main <= 40; main++ {
		put(t, s, main, "small")
		dir := fmt.Sprintf("/member/copy-%d", main)
		require.NoError(t, s.Checkpoint(dir))
		require.NoError(t, fs.RemoveAll(dir))
	}
	require.Eventually(t, func() bool { return segments() < 10 }, time.Minute, 10*time.Millisecond)
	require.Len(t, scan(t, s.Records(Revision{}, Revision{})), 40)
}

// A reader may outlive the rewrite of a segment. The old file is deleted soon after, without another compaction.
func TestTidy_DeletesASegmentAfterItsLastReader(t *testing.T) {
	fs := disk.New()
	s, err := Open(Options{FS: fs, Dir: testDir, SegmentBytes: 50 << 10})
	require.NoError(t, err)
	defer s.Close()
	s.Counted()
	b := s.NewBatch()
	for main := int64(1); main <= 100; main++ {
		put(t, s, main, strings.Repeat("x", 1000))
		if main < 100 {
			b.DeleteRecord(Revision{Main: main}, false, 1000)
		}
	}
	require.NoError(t, s.Flush())
	require.NoError(t, s.records.Seal())
	reading := s.Records(Revision{}, Revision{})
	require.NoError(t, b.Commit())
	s.Reclaim()
	require.Eventually(t, func() bool { return s.records.Bytes() < 5000 }, time.Minute, time.Millisecond)
	time.Sleep(20 * time.Millisecond) // until the rewrites have ended
	require.Len(t, scan(t, reading), 100)
	require.Eventually(t, func() bool {
		names, err := fs.List(testDir)
		require.NoError(t, err)
		return len(slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, segment.Suffix) })) == 1
	}, time.Minute, time.Millisecond)
}

func TestRewrite_AFailedRenameEndsTheStore(t *testing.T) {
	for name, rewrite := range map[string]func(*Store) error{
		"Defragment": func(s *Store) error { return s.Defragment(t.Context(), nil) },
		"Compact":    func(s *Store) error { s.records.Counted(); return s.Compact() },
	} {
		fs := disk.New()
		s, err := Open(Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true})
		require.NoError(t, err)
		b := s.NewBatch()
		for main := int64(1); main <= 30; main++ {
			put(t, s, main, strings.Repeat("x", 1000))
			if main < 30 {
				b.DeleteRecord(Revision{Main: main}, false, 1000)
			}
		}
		require.NoError(t, s.Flush())
		require.NoError(t, b.Commit())
		fs.Inject(func(op disk.Op, path string) error {
			if op == disk.OpRename && strings.HasSuffix(path, segment.Suffix) {
				return syscall.EIO
			}
			return nil
		})
		require.ErrorIs(t, rewrite(s), syscall.EIO, name)
		require.ErrorIs(t, s.Close(), ErrDead, name)

		fs.Inject(nil)
		s = open(t, fs) // Close has released the lock
		require.Len(t, scan(t, s.Records(Revision{Main: 30}, Revision{})), 1, name)
		require.NoError(t, s.Close())
	}
}

func TestTidy_TriesAgainAfterAFailure(t *testing.T) {
	fs := disk.New()
	s, err := Open(Options{FS: fs, Dir: testDir})
	require.NoError(t, err)
	defer s.Close()
	b := s.NewBatch()
	for main := int64(1); main <= 100; main++ {
		put(t, s, main, strings.Repeat("x", 1000))
		b.DeleteRecord(Revision{Main: main}, false, 1000)
	}
	require.NoError(t, s.Flush())
	require.NoError(t, s.records.Seal())
	require.NoError(t, b.Commit())
	var failed atomic.Bool
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpCreate && segment.IsUnfinished(path) && !failed.Swap(true) {
			return syscall.EMFILE
		}
		return nil
	})
	s.Counted()
	require.Eventually(t, func() bool {
		s.RetryReclaim()
		return s.records.Bytes() < 5000
	}, 30*time.Second, time.Millisecond)
	require.True(t, failed.Load())
}

func TestClose_ReleasesTheLockIfItFindsDamage(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	put(t, s, 1, "value")
	fs.Inject(func(_ disk.Op, path string) error {
		if strings.HasSuffix(path, tableSuffix) {
			s.damage(errors.New("a table is damaged"))
		}
		return nil
	})
	require.ErrorContains(t, s.Close(), "a table is damaged")
	require.NoError(t, open(t, fs).Close())
}

func TestRecords_SkipTo(t *testing.T) {
	s, err := Open(Options{FS: disk.New(), Dir: testDir})
	require.NoError(t, err)
	defer s.Close()
	b := s.NewBatch()
	for _, r := range []Revision{{Main: 2}, {Main: 3}, {Main: 5}, {Main: 5, Sub: 1}, {Main: 6}, {Main: 8}} {
		b.SetRecord(r, r.Main == 5, nil, nil)
	}
	require.NoError(t, b.Commit())
	for to, want := range map[Revision][]string{
		{Main: 4}:         {"5/0= gone", "5/1= gone", "6/0="},
		{Main: 5, Sub: 1}: {"5/1= gone", "6/0="},
		{Main: 8}:         nil, // beyond the end of the cursor
	} {
		c := s.Records(Revision{}, Revision{Main: 7})
		require.True(t, c.Next())
		c.SkipTo(to)
		require.Equal(t, want, scan(t, c), "to %v", to)
	}
}

// failEachRead calls do with a store on a copy of fs, once for each of its reads of the store's files. Only that read fails.
// The argument failed reports whether it has happened.
func failEachRead(t *testing.T, fs *disk.FS, do func(s *Store, failed func() bool)) {
	for failing := int64(1); ; failing++ {
		var reads atomic.Int64
		image := fs.KillImage()
		s := open(t, image)
		image.Inject(func(op disk.Op, path string) error {
			if op == disk.OpRead && strings.HasPrefix(path, testDir) && reads.Add(1) == failing {
				return syscall.EIO
			}
			return nil
		})
		do(s, func() bool { return reads.Load() >= failing })
		failed := reads.Load() >= failing
		_ = s.Close() // a failed read of a segment ends the store
		if !failed {
			require.Greater(t, failing, int64(1), "no read")
			return
		}
	}
}

// largeEntries returns a disk with a closed store, in which a scan of the entries or of the meta records reads several blocks.
func largeEntries(t *testing.T) *disk.FS {
	fs := disk.New()
	s := open(t, fs)
	b := s.NewBatch()
	for main := int64(1); main <= 3; main++ {
		b.SetRecord(Revision{Main: main}, false, []byte("value"), make([]byte, 100<<10))
		b.SetMeta(fmt.Sprint("z", main), make([]byte, 100<<10))
	}
	require.NoError(t, b.Commit())
	require.NoError(t, s.Close())
	return fs
}

// A rewrite removes each record that the walk has not named.
func TestNeededRecords_ReturnsTheErrorOfARead(t *testing.T) {
	failEachRead(t, largeEntries(t), func(s *Store, failed func() bool) {
		err := s.neededRecords(1, 4, func(Revision) error { return nil })
		require.Equal(t, failed(), err != nil, "error: %v", err)
	})
}

func TestTidy_LosesNoRecordIfItIsStopped(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	s.Counted()
	put(t, s, 1, strings.Repeat("x", 1000))
	put(t, s, 2, "needed")
	b := s.NewBatch()
	b.DeleteRecord(Revision{Main: 1}, false, 1000)
	require.NoError(t, b.Commit())
	require.NoError(t, s.Flush())
	require.NoError(t, s.records.Seal())
	s.tidying.ended = make(chan struct{})
	s.tidying.stop()
	require.ErrorIs(t, s.tidy(), errStopped)
	require.Equal(t, []string{"2/0=needed"}, scan(t, s.Records(Revision{}, Revision{})))
}

// The unfinished segment may belong to a running member.
func TestOpen_KeepsUnfinishedSegmentsIfLockedOrReadOnly(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	path := fs.PathJoin(testDir, "0000000000000009"+segment.Suffix+".new")
	require.NoError(t, fs.WriteFile(path, nil))
	_, err := Open(Options{FS: fs, Dir: testDir})
	require.Error(t, err)
	require.NoError(t, s.Close())
	s, err = Open(Options{FS: fs, Dir: testDir, ReadOnly: true})
	require.NoError(t, err)
	require.NoError(t, s.Close())
	_, err = fs.Stat(path)
	require.NoError(t, err)
}

func TestCheckpoint_FailsIfTheEngineCannotBeCopied(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	defer s.Close()
	put(t, s, 1, "value")
	require.NoError(t, fs.MkdirAll("/member/copy", 0o700))
	require.ErrorIs(t, s.Checkpoint("/member/copy"), os.ErrExist)
}

// The engine may use either call.
func TestTableFile_EachSyncMakesTheRecordsDurable(t *testing.T) {
	for _, sync := range []func(vfs.File) error{vfs.File.Sync, vfs.File.SyncData} {
		fs := disk.New()
		s := open(t, fs)
		put(t, s, 1, "value")
		s.needed.Store(1)
		f, err := recordsFirst{fs, s}.Create("1"+tableSuffix, vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		require.NoError(t, sync(f))
		require.EqualValues(t, 1, s.records.Flushed())
		require.NoError(t, errors.Join(f.Close(), s.Close()))
	}
}
