package store

import (
	"sync/atomic"
	"syscall"
	"testing"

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
