package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

func TestRead_ChangesNothing(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	for i := uint64(1); i <= 200; i += 5 { // several segments
		appendSynced(t, l, Batch{Entries: entries(i, i+4, 1), HardState: hard(1, 1, i)})
	}
	require.Greater(t, len(l.segments), 1)
	require.NoError(t, l.Append(Batch{Entries: entries(201, 205, 1)}))
	torn := l.path(l.header.id)
	at := l.synced + batchHeaderSize + 3
	killed := fs.KillImage()
	require.NoError(t, l.Close())
	fs = killed
	require.NoError(t, fs.Flip(torn, at, 1))
	before, err := fs.ReadFile(torn)
	require.NoError(t, err)
	var writes []string
	fs.Inject(func(op disk.Op, path string) error {
		if op != disk.OpRead && op != disk.OpOpen {
			writes = append(writes, path)
		}
		return nil
	})
	for range 2 {
		c, err := Read(fs, testOptions(fs).Dir)
		require.NoError(t, err)
		require.Equal(t, describeAll(entries(1, 200, 1)), describeAll(c.Entries))
		require.Equal(t, []uint64{0xc1, 0xa1}, []uint64{c.ClusterID, c.MemberID})
		require.NotNil(t, c.Cut)
	}
	require.Empty(t, writes)
	after, err := fs.ReadFile(torn)
	require.NoError(t, err)
	require.Equal(t, before, after)
	_, err = Read(fs, "/nowhere")
	require.ErrorIs(t, err, ErrNoLog)
}
