package machine

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/test/sim/disk"
)

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// heapOfLoad returns the bytes that a load of m's store keeps, if it has no spare memory.
func heapOfLoad(t require.TestingT, m *Machine) int64 {
	keys, err := mvcc.LoadContext(context.Background(), m.store, m.View().Keys.Revision, 0, 0)
	require.NoError(t, err)
	loaded, err := Load(m.store, keys)
	require.NoError(t, err)
	with := liveHeap()
	runtime.KeepAlive(loaded)
	return with - liveHeap()
}

// A lower estimate would get a member killed. A much higher one would restart it without need.
func TestLoadMemory_BoundsTheHeap(t *testing.T) {
	const n = 10_000
	order := rand.New(rand.NewPCG(1, 1)).Perm(n)
	key := func(i, bytes int) []byte { return fmt.Appendf(nil, "%0*d", bytes, i) }
	put := func(key []byte, lease int64) *request { return &request{Put: &pb.PutRequest{Key: key, Lease: lease}} }
	grant := func(id int64) *request { return &request{LeaseGrant: &pb.LeaseGrantRequest{ID: id, TTL: 60}} }
	for name, c := range map[string]struct {
		requests func(i int) []*request
		compact  bool
	}{
		"short keys": {requests: func(i int) []*request { return []*request{put(key(order[i], 8), 0)} }},
		"long keys":  {requests: func(i int) []*request { return []*request{put(key(order[i], 1000), 0)} }},
		"huge keys": {requests: func(i int) []*request {
			if i%10 > 0 {
				return nil
			}
			return []*request{put(key(order[i], 6000), 0)}
		}},
		"ascending keys":        {requests: func(i int) []*request { return []*request{put(key(i, 100), 0)} }},
		"versions of a key":     {requests: func(int) []*request { return []*request{put(key(0, 200), 0)} }},
		"leases":                {requests: func(i int) []*request { return []*request{grant(int64(i + 1))} }},
		"leased keys":           {requests: func(i int) []*request { return []*request{grant(int64(i + 1)), put(key(i, 100), int64(i+1))} }},
		"versions with a lease": {requests: func(int) []*request { return []*request{grant(1), put(key(0, 100), 1)} }},
		"deleted keys": {requests: func(i int) []*request {
			return []*request{put(key(i, 200), 0), {DeleteRange: &pb.DeleteRangeRequest{Key: key(i, 200)}}}
		}},
		"compacted keys": {compact: true, requests: func(i int) []*request { return []*request{put(key(i, 200), 0), put(key(i, 200), 0)} }},
	} {
		t.Run(name, func(t *testing.T) {
			m := machineOn(t, disk.New())
			var all []*request
			for i := range n {
				all = append(all, c.requests(i)...)
			}
			if c.compact {
				all = append(all, &request{Compaction: &pb.CompactionRequest{Revision: int64(len(all))}})
			}
			applyAll(t, m, false, all...)
			for m.SweepDue() {
				_, err := m.Sweep()
				require.NoError(t, err)
			}
			require.NoError(t, m.store.Flush())
			estimate, err := LoadMemory(m.store)
			require.NoError(t, err)
			require.EventuallyWithT(t, func(c *assert.CollectT) { // background work of the store may spoil a sample
				assert.InDelta(c, 1.2, float64(estimate)/float64(heapOfLoad(c, m)), 0.2)
			}, time.Minute, time.Millisecond)
		})
	}
}
