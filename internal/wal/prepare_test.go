package wal

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

// Syncs of the active segment wait behind those of Prepare.
func TestPrepare_SyncsFewBytesAtATime(t *testing.T) {
	fs := disk.New()
	l, err := Create(Options{FS: fs, Dir: "log", SegmentBytes: 4*fillStep + 100}, Position{}, nil)
	require.NoError(t, err)
	defer l.Close()
	writes, most, before := 0, 0, fs.Used()
	fs.Inject(func(op disk.Op, _ string) error {
		switch op {
		case disk.OpWrite:
			writes++
		case disk.OpSync:
			writes, most = 0, max(most, writes)
		}
		return nil
	})
	require.NoError(t, l.Prepare())
	require.EqualValues(t, 4*fillStep+100, fs.Used()-before)
	require.Zero(t, writes, "the last zeros are not synced")
	require.Equal(t, fillStep, most*len(zeros))
}

// released returns a log with three full segments, which it has released.
func released(t *testing.T, o Options, valueBytes int) *Log {
	t.Helper()
	l, err := Create(o, Position{}, nil)
	require.NoError(t, err)
	for l.header.id < 4 {
		next := l.Last().Index + 1
		require.NoError(t, l.Append(Batch{Entries: []*raftpb.Entry{entry(next, 1, strings.Repeat("x", valueBytes))}, HardState: hard(1, 0, next)}))
	}
	require.NoError(t, l.Sync())
	require.NoError(t, l.Release(l.Last().Index))
	require.Len(t, l.segments, 1)
	return l
}

func temporaryFiles(t *testing.T, o Options) []string {
	t.Helper()
	_, names, err := listSegments(o.FS, o.Dir)
	require.NoError(t, err)
	return names
}

func TestPrepare_OverwritesAReleasedSegment(t *testing.T) {
	fs := disk.New()
	o := testOptions(fs)
	l := released(t, o, 500)
	kept, used := temporaryFiles(t, o), fs.Used()
	require.Len(t, kept, 1, "the other released segments are deleted")
	require.NoError(t, l.Prepare())
	require.Equal(t, kept, temporaryFiles(t, o))
	require.Equal(t, used, fs.Used())

	for l.header.id < 5 {
		require.NoError(t, l.Append(Batch{Entries: []*raftpb.Entry{entry(l.Last().Index+1, 1, strings.Repeat("y", 500))}}))
	}
	require.NoError(t, l.Sync())
	require.Empty(t, temporaryFiles(t, o))
	again, r, err := Open(testOptions(fs.CrashImage(disk.LoseAll{})))
	require.NoError(t, err)
	require.Nil(t, r.Cut, "bytes of the old segment are left")
	require.Equal(t, l.Last(), again.Last())
	require.NoError(t, errors.Join(l.Close(), again.Close()))
}

// After a power cut, the zeros are never found under the name of the released segment.
func TestPrepare_PowerCutAfterASegmentIsOverwritten(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	defer l.Close()
	for l.header.id < 2 {
		next := l.Last().Index + 1
		require.NoError(t, l.Append(Batch{Entries: []*raftpb.Entry{entry(next, 1, strings.Repeat("x", 500))}, HardState: hard(1, 0, next)}))
	}
	require.NoError(t, l.Sync())
	require.NoError(t, l.Release(l.Last().Index))
	require.NoError(t, l.Prepare())
	for seed := range uint64(50) {
		again, _, err := Open(testOptions(fs.CrashImage(disk.Random(seed))))
		require.NoError(t, err)
		require.Equal(t, l.Last(), again.Last())
		require.NoError(t, again.Close())
	}
}

type noDescriptors struct{ vfs.FS }

func (noDescriptors) OpenReadWrite(string, vfs.DiskWriteCategory, ...vfs.OpenOption) (vfs.File, error) {
	return nil, syscall.EMFILE
}

func TestRelease_KeepsNoFileThatCannotBeUsed(t *testing.T) {
	t.Run("larger than a segment", func(t *testing.T) {
		o := testOptions(disk.New())
		defer released(t, o, 5000).Close()
		require.Empty(t, temporaryFiles(t, o))
	})
	t.Run("little free space", func(t *testing.T) {
		fs := disk.New()
		fs.SetCapacity(1 << 20)
		o := testOptions(fs)
		o.KeepFree = 1 << 20
		defer released(t, o, 500).Close()
		require.Empty(t, temporaryFiles(t, o))
	})
	t.Run("the disk fills up later", func(t *testing.T) {
		o, low := testOptions(disk.New()), false
		o.LittleSpace = func() bool { return low }
		l := released(t, o, 500)
		defer l.Close()
		require.Len(t, temporaryFiles(t, o), 1)
		low = true
		require.NoError(t, l.Release(1))
		require.ErrorIs(t, l.Prepare(), ErrLittleSpace)
		require.Empty(t, temporaryFiles(t, o))
	})
	t.Run("the file cannot be opened", func(t *testing.T) {
		fs := disk.New()
		o := testOptions(fs)
		l := released(t, o, 500)
		defer l.Close()
		l.opts.FS = noDescriptors{fs}
		require.ErrorIs(t, l.Prepare(), syscall.EMFILE)
		require.Empty(t, temporaryFiles(t, o))
	})
	t.Run("after Close", func(t *testing.T) {
		o := testOptions(disk.New())
		require.NoError(t, released(t, o, 500).Close())
		require.Empty(t, temporaryFiles(t, o))
	})
}

// If the next segment were deleted too, a power cut could leave a gap.
func TestRelease_FailedSyncOfTheDirectoryIsFinal(t *testing.T) {
	fs := disk.New()
	l := released(t, testOptions(fs), 500)
	require.NoError(t, l.roll())
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpSyncDir {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, l.Release(l.Last().Index), syscall.EIO)
	fs.Inject(nil)
	require.ErrorIs(t, l.Release(l.Last().Index), syscall.EIO)
}
