package archive

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/test/sim/disk"
)

// burstBytes is the data of the entries that a call of a burst writer archives.
const burstBytes = 8 << 20

// burstWriter returns a function that archives entries of the given size on the real file system.
func burstWriter(t testing.TB, size int) (write func()) {
	w := NewWriter(Options{FS: vfs.Default, Dir: t.TempDir(), Retention: time.Hour, Now: time.Now, Logger: zap.NewNop()}, nil, 0)
	t.Cleanup(w.Close)
	data, index := make([]byte, size), uint64(0)
	return func() {
		for range burstBytes / size {
			index++
			w.Take([]*raftpb.Entry{{Index: new(index), Data: data}})
		}
		require.NoError(t, w.Write())
		require.Equal(t, index, w.Last())
	}
}

// An archive that is slower than the log gets gaps.
func TestWrite_ReusesItsBuffer(t *testing.T) {
	for _, size := range []int{16 << 10, batchBytes} {
		write := burstWriter(t, size)
		write()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		write()
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(burstBytes/2), "entries of %d bytes", size)
	}
}

// After a restart, only the last batchBytes are written again.
func TestFitting_EndsAtItsLimit(t *testing.T) {
	var w Writer
	full := false
	for size := batchBytes - 100; size < batchBytes; size++ {
		records := []record{{entry: &raftpb.Entry{}}, {entry: &raftpb.Entry{Data: make([]byte, size)}}}
		n := fitting(records, batchBytes)
		bytes, err := w.encode(io.Discard, nil, records[:n])
		require.NoError(t, err)
		require.LessOrEqual(t, bytes, batchBytes)
		require.Equal(t, full, n == 1)
		full = full || bytes == batchBytes
	}
}

// busyHistory returns a writer with an open file, and with more than backlogBytes of waiting entries.
func busyHistory(t *testing.T) (*history, *disk.FS, *Writer) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	t.Cleanup(w.Close)
	require.NoError(t, w.Write())
	h.base(fs)
	for range 10 {
		w.Take(h.put(make([]byte, backlogBytes/9)))
	}
	return h, fs, w
}

func TestWrite_PutsABacklogIntoANewFile(t *testing.T) {
	h, fs, w := busyHistory(t)
	var syncs []string
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpSync && strings.Contains(path, "entries-") {
			syncs = append(syncs, fs.PathBase(path))
		}
		return nil
	})
	require.NoError(t, w.Write())
	require.Greater(t, len(syncs), 1, "on the simulated disk, each start of writeback is a sync")
	require.Equal(t, []string{segmentName(2) + partSuffix}, slices.Compact(syncs), "a restart ignores this file until it is durable")
	require.Greater(t, w.since, int64(backlogBytes), "the backlog counts towards the next base")
	h.requireRevision(fs.CrashImage(disk.LoseAll{}), h.machine.View().Keys.Revision)
}

func TestWrite_ArchivesThePartOfABacklogThatFits(t *testing.T) {
	h, fs, w := busyHistory(t)
	fs.SetCapacity(fs.Used() + backlogBytes/2)
	for range 2 {
		require.ErrorIs(t, w.Write(), syscall.ENOSPC)
	}
	require.Equal(t, uint64(1+4), w.Last())
	fs.SetCapacity(1 << 30)
	require.NoError(t, w.Write())
	require.False(t, w.retrying, "the next backlog takes one sync again")
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// The power is cut at each call of the disk while a backlog is written. The member's log keeps no more than it must.
func TestWrite_PowerCutAtEachStepOfABacklog(t *testing.T) {
	h, before, _ := busyHistory(t)
	last := uint64(len(h.log))
	for at, whole := 1, false; !whole; at++ {
		fs, calls := before.CrashImage(disk.KeepAll{}), 0
		w := NewWriter(h.options(fs), h.log[:1], 1)
		require.NoError(t, w.Write())
		w.Take(h.log[1:])
		fs.Inject(func(disk.Op, string) error {
			if calls++; calls >= at {
				return syscall.EIO
			}
			return nil
		})
		whole = w.Write() == nil
		crashed := fs.CrashImage(disk.Random(uint64(at)))
		require.NoError(t, NewWriter(h.options(crashed), h.log[min(w.Retained(), last):], last).Write())
		h.requireRevision(crashed, h.machine.View().Keys.Revision)
	}
}

func BenchmarkWrite(b *testing.B) {
	for _, size := range []int{4 << 10, 128 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			write := burstWriter(b, size)
			b.SetBytes(burstBytes)
			b.ReportAllocs()
			for b.Loop() {
				write()
			}
		})
	}
}
