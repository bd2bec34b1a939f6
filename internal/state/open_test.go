package state

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

func TestOpenContext_ReleasesTheDirectoryWhenCancelled(t *testing.T) {
	o := Options{Data: datadir.Options{
		FS: disk.New(), Path: "data", WAL: wal.Options{SegmentBytes: 1 << 20},
		Begin: datadir.NewCluster(1, []member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}),
	}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := OpenContext(ctx, o)
	require.ErrorIs(t, err, context.Canceled)

	s, err := OpenContext(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, s.Data.Recovered.Entries, 1)
	require.NoError(t, s.Data.Log.Close())
	require.NoError(t, s.Close())
}
