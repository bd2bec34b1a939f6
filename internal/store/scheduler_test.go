package store

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

func TestDefragment_IsCancelledWhileItWaitsForACompaction(t *testing.T) {
	s, err := Open(Options{FS: disk.New(), Dir: testDir, DisableAutomaticCompactions: true, LittleSpace: func() bool { return true }})
	require.NoError(t, err)
	put(t, s, 1, "a")
	// The handle stands for a compaction that has changed the tables, but has not reported its end yet.
	var other pebble.CompactionGrantHandle
	require.Eventually(t, func() (granted bool) {
		granted, other = s.merging.TrySchedule()
		return granted
	}, time.Minute, time.Millisecond)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error)
	go func() { ended <- s.Defragment(ctx, nil) }()
	require.Eventually(t, func() bool {
		waiting, _ := s.db.GetWaitingCompaction()
		return waiting
	}, time.Minute, time.Millisecond)
	cancel()
	require.ErrorIs(t, <-ended, context.Canceled)
	other.Done()

	require.NoError(t, s.Defragment(t.Context(), nil))
	require.Equal(t, []string{"1/0=a"}, scan(t, s.Records(Revision{}, Revision{})))
	require.NoError(t, s.Close())
}
