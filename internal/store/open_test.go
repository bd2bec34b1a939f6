package store

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// Open fails at each of its writes in turn. The disk stays full from that write on.
func TestOpen_ReturnsTheErrorOfAFullDisk(t *testing.T) {
	for name, before := range map[string]*Options{"new": nil, "existing": {}, "format 2": {InEngine: true}} {
		t.Run(name, func(t *testing.T) {
			start := disk.New()
			if before != nil {
				s, err := Open(Options{FS: start, Dir: testDir, InEngine: before.InEngine, DisableAutomaticCompactions: true})
				require.NoError(t, err)
				put(t, s, 1, "a")
				require.NoError(t, s.Close())
			}
			for writes := int64(0); ; writes++ {
				fs := start.KillImage()
				var done atomic.Int64
				fs.Inject(func(op disk.Op, _ string) error {
					if op != disk.OpOpen && op != disk.OpRead && op != disk.OpRemove && done.Add(1) > writes {
						return syscall.ENOSPC
					}
					return nil
				})
				s, err := Open(Options{FS: fs, Dir: testDir, MemTableBytes: 1 << 20, DisableAutomaticCompactions: true})
				fs.Inject(nil)
				if err == nil {
					require.NotZero(t, writes)
					require.NoError(t, s.Close())
					return
				}
				require.ErrorIs(t, err, syscall.ENOSPC)
			}
		})
	}
}

func TestOpen_ClosesADamagedStoreBeforeItReturns(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	put(t, s, 1, "a")
	require.NoError(t, s.Close())
	for _, path := range tables(t, fs, testDir) {
		require.NoError(t, fs.Flip(path, 10, 1))
	}
	for range 20 { // each attempt needs the lock of the one before
		_, err := Open(Options{FS: fs, Dir: testDir, MemTableBytes: 1 << 20, DisableAutomaticCompactions: true})
		require.ErrorContains(t, err, tableSuffix+" is damaged")
	}
}

// overlappingTables returns a disk with a closed store that has n overlapping tables in level 0.
func overlappingTables(t *testing.T, n int64, inEngine bool) *disk.FS {
	t.Helper()
	fs := disk.New()
	s, err := Open(Options{FS: fs, Dir: testDir, InEngine: inEngine, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	for main := range n {
		put(t, s, main+1, "a")
		require.NoError(t, s.Flush())
	}
	image := fs.KillImage()
	require.NoError(t, s.Retire())
	return image
}

// The engine flushes while it opens, and writes its options afterwards. If that write fails, it frees the caches
// that a compaction would use.
func TestOpen_BeginsNoCompactionIfItFails(t *testing.T) {
	start := overlappingTables(t, 8, false)
	for range 50 {
		fs := start.KillImage()
		var compacted atomic.Bool
		fs.Inject(func(op disk.Op, path string) error {
			if op == disk.OpCreate && strings.HasSuffix(path, tableSuffix) {
				compacted.Store(true)
			}
			if op == disk.OpWrite && strings.HasSuffix(path, ".dbtmp") {
				return syscall.ENOSPC
			}
			return nil
		})
		_, err := Open(Options{FS: fs, Dir: testDir})
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.False(t, compacted.Load())
	}
}

// With so many tables, each flush waits for a compaction. The upgrade of the format flushes within Open.
func TestOpen_CompactsAStoreThatStallsWrites(t *testing.T) {
	for _, inEngine := range []bool{false, true} {
		fs := overlappingTables(t, l0Stop, inEngine)
		require.NoError(t, returns(t, func() error {
			s, err := Open(Options{FS: fs, Dir: testDir})
			if err != nil {
				return err
			}
			return s.Close()
		}))
	}
}

// Open fails at each of its writes in turn. The next Open, in the same process, finds room.
func TestOpen_ReleasesTheLockAfterAFailedWrite(t *testing.T) {
	for name, start := range map[string]*disk.FS{"new": disk.New(), "existing": overlappingTables(t, 1, false)} {
		t.Run(name, func(t *testing.T) {
			for writes := int64(0); ; writes++ {
				fs := start.KillImage()
				var done atomic.Int64
				fs.Inject(func(op disk.Op, _ string) error {
					if op != disk.OpOpen && op != disk.OpRead && op != disk.OpRemove && done.Add(1) > writes {
						return syscall.ENOSPC
					}
					return nil
				})
				s, err := Open(Options{FS: fs, Dir: testDir, MemTableBytes: 1 << 20})
				fs.Inject(nil)
				if err == nil {
					require.NoError(t, s.Close())
					return
				}
				s = open(t, fs)
				put(t, s, 2, "b")
				require.NoError(t, s.Close())
			}
		})
	}
}

// An engine that fails in Open has already begun to delete old files in the background.
func TestOpen_DeletesNothingAfterItHasFailed(t *testing.T) {
	start := overlappingTables(t, 1, false)
	for writes := int64(0); ; writes++ {
		fs := start.KillImage()
		var done atomic.Int64
		fs.Inject(func(op disk.Op, _ string) error {
			if op == disk.OpSyncDir && done.Add(1) > writes {
				return syscall.ENOSPC
			}
			return nil
		})
		failed := make(chan struct{})
		slow := errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRemove && strings.HasSuffix(op.Path, ".log") {
				select {
				case <-failed:
					t.Errorf("%s is deleted after Open has failed", op.Path)
				case <-time.After(50 * time.Millisecond):
				}
			}
			return nil
		}))
		s, err := Open(Options{FS: slow, Dir: testDir})
		fs.Inject(nil)
		if err == nil {
			require.NoError(t, s.Close())
			return
		}
		close(failed)
		require.NoError(t, open(t, fs).Close())
	}
}
