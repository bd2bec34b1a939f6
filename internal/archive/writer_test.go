package archive

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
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
			w.Take([]*raftpb.Entry{{Index: proto.Uint64(index), Data: data}})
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
func TestBatch_EndsAtItsLimit(t *testing.T) {
	var w Writer
	full := false
	for size := batchBytes - 100; size < batchBytes; size++ {
		b, n, err := w.batch([]record{{entry: &raftpb.Entry{}}, {entry: &raftpb.Entry{Data: make([]byte, size)}}})
		require.NoError(t, err)
		require.LessOrEqual(t, len(b), batchBytes)
		require.Equal(t, full, n == 1)
		full = full || len(b) == batchBytes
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
