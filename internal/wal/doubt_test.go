package wal

import (
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

// A sync fails, and the log is opened again without a power cut. The entries, term and vote
// that Open then returns are durable.
func TestOpen_AfterFailedSync(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	appendSynced(t, l, Batch{Entries: entries(1, 3, 1), HardState: hard(1, 1, 2)})
	require.NoError(t, l.Append(Batch{Entries: entries(4, 5, 2), HardState: hard(2, 3, 2)}))
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpSync {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, l.Sync(), syscall.EIO)

	fs = fs.KillImage()
	l, r, err := Open(testOptions(fs))
	require.NoError(t, err)
	require.Len(t, r.Entries, 5)
	require.Equal(t, hardState{2, 3, 2}, plainHardState(r.HardState))
	require.Zero(t, l.unsynced())
	appendSynced(t, l, Batch{Entries: entries(6, 6, 2)})

	_, r, err = Open(testOptions(fs.CrashImage(disk.LoseAll{})))
	require.NoError(t, err)
	require.Len(t, r.Entries, 6)
	require.Equal(t, hardState{2, 3, 2}, plainHardState(r.HardState))
}

// Segments that were written without syncs are durable after a start with syncs.
func TestOpen_AfterNoSync(t *testing.T) {
	fs := disk.New()
	o := testOptions(fs)
	o.NoSync = true
	l, err := Create(o, Position{}, nil)
	require.NoError(t, err)
	for i := uint64(1); l.header.id < 4; i++ {
		require.NoError(t, l.Append(Batch{Entries: []*raftpb.Entry{entry(i, 1, strings.Repeat("x", 500))}}))
	}
	last := l.Last()
	_, r, err := Open(testOptions(fs))
	require.NoError(t, err)
	require.Len(t, r.Entries, int(last.Index))
	_, r, err = Open(testOptions(fs.CrashImage(disk.KeepBytes{}))) // all names, and no unsynced byte
	require.NoError(t, err)
	require.Len(t, r.Entries, int(last.Index))
}

// Batches that were followed by a synced one are not written again. So the costs of a start do
// not depend on the length of the log.
func TestOpen_WritesOnlyWhatIsInDoubt(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	for i := range uint64(20) {
		appendSynced(t, l, Batch{Entries: entries(i+1, i+1, 1)})
	}
	fs = fs.CrashImage(disk.LoseAll{})
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpSync {
			return syscall.EIO
		}
		return nil
	})
	_, _, err = Open(testOptions(fs))
	require.ErrorIs(t, err, syscall.EIO)
	var written []disk.Write
	fs.CrashImage(torn{func(w []disk.Write) []disk.Write { written = w; return nil }})
	require.Len(t, written, 1)
	require.Equal(t, l.synced-int64(len(l.buf)), written[0].Offset, "where the last batch begins")
	require.Len(t, written[0].Data, len(l.buf))
}

// All bytes of a log without syncs are in doubt. An Open that does not write them again must not copy them.
func TestOpen_WithNoSyncKeepsNoCopyOfTheLog(t *testing.T) {
	const count, size = 256, 64 << 10
	o := Options{Dir: t.TempDir(), NoSync: true, SkipTo: count}
	l, err := Create(o, Position{}, nil)
	require.NoError(t, err)
	for i := range uint64(count) {
		appendSynced(t, l, Batch{Entries: []*raftpb.Entry{entry(i+1, 1, strings.Repeat("x", size))}})
	}
	require.NoError(t, l.Close())
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	l, _, err = Open(o)
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(count*size/2))
}
