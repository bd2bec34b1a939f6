package wal

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

// largeBatch returns a log with one synced batch of the given size, in a segment that is larger than the read window.
func largeBatch(t *testing.T, fs *disk.FS, size int) *Log {
	t.Helper()
	o := testOptions(fs)
	o.SegmentBytes = 2 * windowBytes
	l, err := Create(o, Position{}, nil)
	require.NoError(t, err)
	data := strings.Repeat("x", size-batchHeaderSize-recordPrefix-entryPrefix)
	appendSynced(t, l, Batch{Entries: []*raftpb.Entry{entry(1, 1, data)}})
	require.EqualValues(t, segmentHeaderSize+size, l.end)
	return l
}

// Only the header of the second batch shows that the damaged batch was durable.
func TestOpen_FindsAHeaderAcrossTwoReads(t *testing.T) {
	for size := windowBytes - batchHeaderSize; size <= windowBytes; size += align {
		fs := disk.New()
		l := largeBatch(t, fs, size)
		appendSynced(t, l, Batch{Entries: entries(2, 2, 1)})
		require.NoError(t, fs.Flip(l.path(1), windowBytes/2, 1))
		_, _, err := Open(testOptions(fs.KillImage()))
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt, "a batch of %d bytes", size)
	}
}

func TestOpen_FailedReadIsNotATornTail(t *testing.T) {
	whole := disk.New()
	largeBatch(t, whole, windowBytes+1024)
	for failing := 1; ; failing++ {
		fs, reads := whole.KillImage(), 0
		fs.Inject(func(op disk.Op, _ string) error {
			if op == disk.OpRead {
				if reads++; reads == failing {
					return syscall.EIO
				}
			}
			return nil
		})
		_, _, err := Open(testOptions(fs))
		if reads < failing {
			require.NoError(t, err)
			return
		}
		require.ErrorIs(t, err, syscall.EIO, "read %d", failing)
		_, r, err := Open(testOptions(fs))
		require.NoError(t, err)
		require.Len(t, r.Entries, 1)
	}
}
