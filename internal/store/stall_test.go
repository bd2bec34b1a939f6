package store

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/test/sim/disk"
)

// shortWait is Options.SampleTimeout for tests that block the manifest.
func shortWait() <-chan time.Time { return time.After(time.Millisecond) }

// settledMayStall returns MayStall after all samples have ended.
func settledMayStall(s *Store) bool {
	s.stall.samplers.Wait()
	return s.MayStall()
}

// holdSyncs opens a store. After hold was called, syncs of files with name in their paths block until the test ends.
// entered is closed by the first of them.
func holdSyncs(t *testing.T, name string) (s *Store, hold func(), entered <-chan struct{}) {
	var held, first atomic.Bool
	blocked, release := make(chan struct{}), make(chan struct{})
	fs := errorfs.Wrap(disk.New(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) && strings.Contains(op.Path, name) && held.Load() {
			if !first.Swap(true) {
				close(blocked)
			}
			<-release
		}
		return nil
	}))
	s, err := Open(Options{FS: fs, Dir: testDir, MemTableBytes: 256 << 10, SampleTimeout: shortWait})
	require.NoError(t, err)
	t.Cleanup(func() {
		close(release)
		require.NoError(t, s.Close())
	})
	return s, func() { held.Store(true) }, blocked
}

// Each flush queues a whole memtable, even if the memtable is nearly empty.
func TestMayStall_CountsSmallFlushes(t *testing.T) {
	s, hold, _ := holdSyncs(t, tableSuffix)
	hold()
	require.NoError(t, returns(t, func() error {
		for main := int64(1); !settledMayStall(s); main++ {
			put(t, s, main, "small")
			if err := s.StartFlush(); err != nil {
				return err
			}
		}
		return nil
	}))
}

func TestCommit_DoesNotWaitForASyncOfTheManifest(t *testing.T) {
	s, hold, entered := holdSyncs(t, "MANIFEST")
	put(t, s, 1, "first")
	hold()
	require.NoError(t, s.StartFlush())
	<-entered
	require.NoError(t, returns(t, func() error {
		b := s.NewBatch()
		b.SetMeta("large", make([]byte, s.sampleBytes()))
		return b.Commit()
	}))
	require.True(t, s.MayStall(), "the sample has not ended")
}

// After a flush the store is not busy any more, even if there are no further writes: a
// sweep waits for that moment, and writes nothing meanwhile.
func TestMayStallEndsWithTheFlush(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	require.NoError(t, err)
	defer s.Close()
	value := make([]byte, 1<<20)
	for i := range 200 {
		value[i] = byte(i)
	}
	main := int64(1)
	for !s.MayStall() {
		b := s.NewBatch()
		for range 8 {
			main++
			b.SetRecord(Revision{Main: main}, false, value, nil)
		}
		require.NoError(t, b.Commit())
	}
	require.NoError(t, s.Flush())
	require.Eventually(t, func() bool { return !s.MayStall() }, time.Minute, 10*time.Millisecond)
}

// Many records are committed during a slow flush, and then no commit follows.
func TestMayStall_EndsAfterABurstBesideASlowFlush(t *testing.T) {
	var first atomic.Bool
	entered, release := make(chan struct{}), make(chan struct{})
	fs := errorfs.Wrap(disk.New(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasSuffix(op.Path, segment.Suffix) && !first.Swap(true) {
			close(entered)
			<-release
		}
		return nil
	}))
	const memTable = 256 << 10
	s, err := Open(Options{FS: fs, Dir: testDir, MemTableBytes: memTable, SampleTimeout: shortWait})
	require.NoError(t, err)
	defer s.Close()
	put(t, s, 1, strings.Repeat("x", memTable))
	<-entered
	put(t, s, 2, strings.Repeat("x", 2*memTable))
	close(release)
	require.Eventually(t, func() bool { return !s.MayStall() }, 30*time.Second, time.Millisecond)
}

// heldCompaction is a file system on which the first compaction of the engine blocks until release is closed.
type heldCompaction struct {
	vfs.FS
	begun   atomic.Bool
	release chan struct{}
}

// Create implements vfs.FS.
func (f *heldCompaction) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == "pebble-compaction" && !f.begun.Swap(true) {
		<-f.release
	}
	return f.FS.Create(name, category)
}

// The table with the applied record of each flush overlaps the earlier ones. These tables must be merged while a
// compaction of many entries runs.
func TestFlush_DoesNotWaitForALongCompaction(t *testing.T) {
	fs := &heldCompaction{FS: disk.New(), release: make(chan struct{})}
	s, err := Open(Options{FS: fs, Dir: testDir, MemTableBytes: 256 << 10})
	require.NoError(t, err)
	t.Cleanup(func() {
		close(fs.release)
		require.NoError(t, s.Close())
	})
	for main := int64(1); main <= 3*l0Stop; main++ {
		put(t, s, main, "value")
		require.NoError(t, returns(t, s.Flush))
		if main == 2 { // a compaction that began later could hold most tables of level 0
			require.Eventually(t, fs.begun.Load, time.Minute, time.Millisecond)
		}
	}
}

func TestCompactions_RunOneAtATimeWithLittleSpace(t *testing.T) {
	for little, want := range map[bool]int{false: mostCompactions, true: 1} {
		s := &Store{opts: Options{FS: disk.New(), LittleSpace: func() bool { return little }}.withDefaults()}
		_, upper := s.engineOptions().CompactionConcurrencyRange()
		require.Equal(t, want, upper)
	}
}

func TestLimitCPU_IsSkippedWhileWritesNeedTheWork(t *testing.T) {
	var called, full atomic.Bool
	s, err := Open(Options{FS: disk.New(), Dir: testDir, LimitCPU: func() { called.Store(true) }, LittleSpace: full.Load})
	require.NoError(t, err)
	defer s.Close()
	for name, urgent := range map[string]*atomic.Bool{"stalled": &s.stall.stalled, "tight": &s.stall.tight, "full": &full} {
		for _, set := range []bool{true, false} {
			urgent.Store(set)
			called.Store(false)
			s.limitCPU()
			require.Equal(t, !set, called.Load(), name)
		}
	}
}
