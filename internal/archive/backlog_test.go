package archive

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

// A failed archive must not keep the member's disk full.
func TestShed_ReleasesTheLogWhileSpaceIsLow(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base = func() time.Time { return now }, h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.True(t, w.BaseDue())
	require.NoError(t, w.AddBase(nil))
	fs.Inject(func(disk.Op, string) error { return syscall.EIO })

	w.Take(h.put(nil))
	w.Take(h.put(nil))
	require.Error(t, w.Write())
	now = now.Add(stallTime)
	w.Shed(true)
	require.EqualValues(t, 1, w.Retained(), "a small backlog is not worth a gap")

	w.Take(h.put(make([]byte, leastShed)))
	require.Error(t, w.Write())
	w.Shed(false)
	require.EqualValues(t, 1, w.Retained(), "there is enough space")
	w.Shed(true)
	require.EqualValues(t, len(h.log)-1, w.Retained())

	fs.Inject(nil)
	require.NoError(t, w.Write())
	require.True(t, w.BaseDue(), "no further entry is needed")
	require.NoError(t, w.AddBase(nil))
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// Each start adds maxWaiting bytes to the backlog of an archive that cannot be written.
func TestShed_LimitsTheBacklogOfSeveralStarts(t *testing.T) {
	data := make([]byte, maxWaiting)
	var log []*raftpb.Entry
	for i := range uint64(3) {
		log = append(log, &raftpb.Entry{Index: new(i + 1), Data: data})
	}
	now := time.Unix(1_000_000, 0)
	o := newHistory(t).options(disk.New())
	o.Now = func() time.Time { return now }
	w := NewWriter(o, log, 3)
	now = now.Add(silence + 2*retryPause)
	w.Shed(true)
	require.Zero(t, w.Retained(), "after a crash, the folder may still belong to the previous process")
	now = now.Add(stallTime)
	w.Shed(false)
	require.EqualValues(t, 2, w.Retained())
}
