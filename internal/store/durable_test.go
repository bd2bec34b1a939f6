package store

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/test/sim/disk"
)

func TestDurableIndex_FollowsFlushesWithoutTheDisk(t *testing.T) {
	fs := disk.New()
	s := open(t, fs)
	index := func() uint64 {
		fs.Inject(func(disk.Op, string) error { return syscall.EIO })
		defer fs.Inject(nil)
		return s.DurableIndex()
	}
	put(t, s, 1, "a")
	require.Zero(t, index())
	require.NoError(t, s.Flush())
	put(t, s, 2, "b")
	require.EqualValues(t, 1, index())

	b := s.NewBatch() // as a batch of a sweep, it has no Applied
	b.DeleteRecord(Revision{Main: 1}, false, 1)
	require.NoError(t, b.Commit())
	require.NoError(t, s.Close())
	require.EqualValues(t, 2, index())

	s = open(t, fs)
	defer s.Close()
	require.EqualValues(t, 2, index())
	require.NoError(t, s.Flush())
	require.EqualValues(t, 2, index())
}

func TestDurableIndex_WaitsForEachSyncOfAFlush(t *testing.T) {
	for _, name := range []string{segment.Suffix, tableSuffix, "MANIFEST"} {
		t.Run(name, func(t *testing.T) {
			s, hold, entered := holdSyncs(t, name)
			put(t, s, 1, "a")
			require.NoError(t, s.Flush())
			put(t, s, 2, "b")
			hold()
			require.NoError(t, s.StartFlush())
			<-entered
			require.EqualValues(t, 1, s.DurableIndex())
		})
	}
}

// A flush has only the batches that were committed before it began.
func TestDurableIndex_IgnoresCommitsDuringAFlush(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	put(t, s, 1, "a")
	done, err := s.startFlush()
	require.NoError(t, err)
	put(t, s, 2, "b")
	<-done
	require.EqualValues(t, 1, s.DurableIndex())
}
