package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/vfstest"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// failOpens makes Open fail at each of its writes in turn, for a new store, an existing one and one of format 2. The disk
// stays full from that write on. check receives the disk with room again, the error, and the files that are still open.
func failOpens(t *testing.T, check func(t *testing.T, fs *disk.FS, err error, files string)) {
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
				tracked, list := vfstest.WithOpenFileTracking(fs)
				s, err := Open(Options{FS: tracked, Dir: testDir, MemTableBytes: 1 << 20, DisableAutomaticCompactions: true})
				fs.Inject(nil)
				if err == nil {
					require.NoError(t, s.Close())
					return
				}
				var files strings.Builder
				list(&files)
				check(t, fs, err, files.String())
			}
		})
	}
}

func TestOpen_ReturnsTheErrorOfAFullDisk(t *testing.T) {
	failOpens(t, func(t *testing.T, _ *disk.FS, err error, _ string) {
		assert.True(t, errors.Is(err, syscall.ENOSPC), "%v", err)
	})
}
