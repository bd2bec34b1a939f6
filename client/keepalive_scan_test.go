package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Lease 1 is made due, so its next renewal shows when all leases are scanned.
func TestKeepAlive_RenewsANewLeaseWithoutAScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error { return serveKeepAlive(c, func(int64) int64 { return 30 }) })
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		first, err := c.KeepAlive(t.Context(), 1)
		require.NoError(t, err)
		<-first
		synctest.Sleep(shortestLook) // until the second scan
		c.keeper.mu.Lock()
		c.keeper.mu.kept[1].next = time.Time{}
		c.keeper.mu.Unlock()
		second, err := c.KeepAlive(t.Context(), 2)
		require.NoError(t, err)
		synctest.Wait()
		require.Len(t, second, 1)
		require.Empty(t, first)
		synctest.Sleep(shortestLook)
		require.Len(t, first, 1)
	})
}

// A second request would be answered too, and that answer would count for a later request.
func TestKeepAlive_AsksOnceForEachAddedLease(t *testing.T) {
	const twice, expired, dropped = 1, 2, 3
	var k keeper
	now := time.Now()
	k.mu.kept = map[LeaseID]*kept{twice: {deadline: now.Add(time.Second)}, expired: {deadline: now.Add(-time.Second)}}
	k.mu.added = []LeaseID{twice, expired, dropped, twice}
	ids, _ := k.dueAdded(now)
	require.Equal(t, []LeaseID{twice}, ids)
	require.Empty(t, k.mu.added)
}
