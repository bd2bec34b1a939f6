package upstream

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

func TestStreamLog_WritesInStepsUnderATemporaryName(t *testing.T) {
	const count = 7
	fs := disk.New()
	data := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, writeBytes/3) }
	source := func(add func(*raftpb.Entry) error) error {
		for i := range count {
			require.NoError(t, add(&raftpb.Entry{Index: new(uint64(i + 1)), Term: new(uint64(1)), Data: data(i)}))
		}
		names, err := fs.List(".")
		require.NoError(t, err)
		require.Len(t, names, 1)
		require.NotContains(t, names[0], ".wal")
		info, err := fs.Stat(names[0])
		require.NoError(t, err)
		require.Greater(t, info.Size(), int64(2*writeBytes))
		return nil
	}
	require.NoError(t, StreamLog(fs, ".", &Log{HardState: &raftpb.HardState{Commit: new(uint64(count))}}, nil, source))
	got, err := ReadLog(fs, ".", 0)
	require.NoError(t, err)
	require.Len(t, got.Entries, count)
	for i, e := range got.Entries {
		require.True(t, bytes.Equal(data(i), e.Data), "entry %d", i+1)
	}
}
