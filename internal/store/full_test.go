package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// A store is filled faster than it is flushed, as by a restore, and the disk becomes full. The commit that waits for the flush returns.
func TestCommit_EndsOnAFullDisk(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for _, what := range []string{"records", "leases"} {
		t.Run(what, func(t *testing.T) {
			fs := disk.New()
			fs.SetCapacity(6 << 20)
			s := open(t, fs)
			ends(t, func() error {
				for i := int64(1); ; {
					b := s.NewBatch()
					for range 5000 {
						if what == "records" {
							b.SetRecord(Revision{Main: i}, false, []byte("small"), []byte(noise(rng, 50)))
						} else {
							b.Set(SpaceLease, fmt.Appendf(nil, "%d", i), []byte(noise(rng, 50)))
						}
						i++
					}
					if err := b.Commit(); err != nil {
						return err
					}
				}
			})
		})
	}
}

// A directory cannot be synced any more. A copy of the store ends the store, and not the process.
func TestCheckpoint_FailedSyncOfItsDirectory(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	put(t, s, 1, "a")
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpSyncDir && strings.Contains(path, "copy") {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, s.Checkpoint("/member/copy"), syscall.EIO)
	require.ErrorIs(t, s.Close(), ErrDead)
}

// The manifest cannot be written during a defragmentation, which ends.
func TestDefragment_EndsAfterAFailedWriteOfTheManifest(t *testing.T) {
	fs := overlapping(t)
	s := open(t, fs)
	ends(t, func() error {
		return s.Defragment(t.Context(), func(int64) error {
			fs.Inject(func(op disk.Op, path string) error {
				if op == disk.OpWrite && strings.Contains(path, "MANIFEST") {
					return syscall.ENOSPC
				}
				return nil
			})
			return nil
		})
	})
}

// A compaction fails while the store is being closed, which ends.
func TestClose_EndsAfterACompactionThatFails(t *testing.T) {
	for name, closing := range map[string]func(*Store) error{
		"open":     (*Store).Close,
		"damaged":  func(s *Store) error { s.damage(errors.New("a table is damaged")); return s.Close() },
		"replaced": (*Store).Retire,
	} {
		t.Run(name, func(t *testing.T) { closeWhileACompactionFails(t, closing) })
	}
}

func closeWhileACompactionFails(t *testing.T, closeStore func(*Store) error) {
	fs := overlapping(t)
	begun, closing := make(chan struct{}), make(chan struct{})
	var once sync.Once
	s, err := Open(Options{Dir: testDir, DisableAutomaticCompactions: true, FS: errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpCreate || !strings.HasSuffix(op.Path, tableSuffix) {
			return nil
		}
		once.Do(func() { close(begun) })
		<-closing
		return syscall.ENOSPC
	}))})
	require.NoError(t, err)
	go func() { _ = s.db.Compact(context.Background(), []byte{0}, []byte{recordEnd}, false) }()
	<-begun
	time.AfterFunc(100*time.Millisecond, func() { close(closing) })
	ends(t, func() error { return closeStore(s) })
}

func TestClose_WaitsForACompactionThatFindsDamage(t *testing.T) {
	fs := overlapping(t)
	begun, closing := make(chan struct{}), make(chan struct{})
	var once sync.Once
	var s *Store
	s, err := Open(Options{Dir: testDir, DisableAutomaticCompactions: true, FS: errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, tableSuffix) {
			once.Do(func() {
				close(begun)
				<-closing
				s.damage(errors.New("a table is damaged"))
				time.Sleep(100 * time.Millisecond)
			})
		}
		return nil
	}))})
	require.NoError(t, err)
	go func() { _ = s.db.Compact(context.Background(), []byte{0}, []byte{recordEnd}, false) }()
	<-begun
	time.AfterFunc(100*time.Millisecond, func() { close(closing) })
	require.ErrorContains(t, returns(t, s.Close), "a table is damaged")
	require.NoError(t, open(t, fs).Close())
	require.ErrorIs(t, s.Close(), ErrDead)
}

// The disk takes long for a write of the manifest, which fails then. A call that waits for the end of the write returns, so that the member
// can stop.
func TestDiskBytes_EndsAfterAFailedWriteOfTheManifest(t *testing.T) {
	var armed atomic.Bool
	begun, failing := make(chan struct{}), make(chan struct{})
	var once sync.Once
	s, err := Open(Options{SampleTimeout: shortWait, Dir: testDir, DisableAutomaticCompactions: true, FS: errorfs.Wrap(disk.New(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !armed.Load() || op.Kind != errorfs.OpFileWrite || !strings.Contains(op.Path, "MANIFEST") {
			return nil
		}
		once.Do(func() { close(begun) })
		<-failing
		return syscall.EIO
	}))})
	require.NoError(t, err)
	put(t, s, 1, "a")
	armed.Store(true)
	require.NoError(t, s.StartFlush())
	<-begun
	time.AfterFunc(100*time.Millisecond, func() { close(failing) })
	ends(t, func() error { _, err := s.DiskBytes(); return err })
}

// ends fails unless a call returns that the store has ended.
func ends(t *testing.T, call func() error) {
	t.Helper()
	require.ErrorIs(t, returns(t, call), ErrDead)
}

// returns returns the error of a call, and fails if the call blocks.
func returns(t *testing.T, call func() error) (err error) {
	t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- call() }()
	select {
	case err = <-ended:
	case <-time.After(time.Minute):
		t.Fatal("the call has not ended")
	}
	return err
}

// The caller removes the directory of a failed checkpoint. So the engine must have stopped writing to it.
func TestCheckpoint_OfARetiredStoreWaitsForTheEngine(t *testing.T) {
	var s *Store
	var created atomic.Bool
	var once sync.Once
	retired := make(chan error, 1)
	fs := errorfs.Wrap(disk.New(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpMkdirAll && strings.Contains(op.Path, "copy") {
			once.Do(func() {
				go func() { retired <- s.Retire() }()
				<-s.death.signal
				time.Sleep(100 * time.Millisecond) // long enough for Checkpoint to return, if it does not wait
				created.Store(true)
			})
		}
		return nil
	}))
	s, err := Open(Options{FS: fs, Dir: testDir})
	require.NoError(t, err)
	put(t, s, 1, "a")
	require.ErrorIs(t, s.Checkpoint("/member/copy"), ErrReplaced)
	require.True(t, created.Load())
	require.NoError(t, <-retired)
}
