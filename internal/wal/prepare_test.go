package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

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
