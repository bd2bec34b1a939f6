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
		synctest.Sleep(2 * shortestLook)
		c.keeper.mu.Lock()
		c.keeper.mu.kept[1].next = time.Time{}
		c.keeper.mu.Unlock()
		second, err := c.KeepAlive(t.Context(), 2)
		require.NoError(t, err)
		synctest.Wait()
		require.Len(t, second, 1)
		require.Empty(t, first)
		synctest.Sleep(firstLook)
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
	ids, _, _ := k.dueAdded(now, now.Add(longestLook))
	require.Equal(t, []LeaseID{twice}, ids)
	require.Empty(t, k.mu.added)
}

func TestKeepAlive_RenewsManyLeasesInFewScans(t *testing.T) {
	const leases, ttl = 1000, 30 * time.Second
	var k keeper
	begin := time.Now()
	k.mu.kept = map[LeaseID]*kept{}
	for id := range LeaseID(leases) {
		next := begin.Add(ttl / 3 * time.Duration(id) / leases)
		k.mu.kept[id] = &kept{ttl: ttl, next: next, deadline: next.Add(2 * ttl / 3)}
	}
	scans, renewals := 0, 0
	for now := begin; now.Sub(begin) < ttl; scans++ {
		ids, scan := k.due(now)
		for _, id := range ids {
			require.WithinRange(t, k.mu.kept[id].next, now, now.Add(longestLook))
			k.answeredLocked(&LeaseKeepAliveResponse{ID: int64(id), TTL: int64(ttl.Seconds())}, now)
		}
		now, renewals = scan, renewals+len(ids)
	}
	require.EqualValues(t, ttl/longestLook, scans)
	require.InEpsilon(t, 3*leases, renewals, 0.1)
}

// The first answer may show a TTL that is shorter than firstTTL.
func TestKeepAlive_RenewsALeaseOfOneSecondInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error { return serveKeepAlive(c, func(int64) int64 { return 1 }) })
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		answers, err := c.KeepAlive(t.Context(), 1)
		require.NoError(t, err)
		synctest.Sleep(time.Second / 3)
		require.Len(t, answers, 2)
	})
}

func TestKeepAlive_KeepsAShortLeaseWithSlowAnswers(t *testing.T) {
	for _, ttl := range []int64{1, 2, 3} {
		synctest.Test(t, func(t *testing.T) {
			f := startNear(t, func(c *received) error {
				return serveKeepAlive(c, func(int64) int64 {
					c.pause(lifeOf(ttl) * 48 / 100)
					return ttl
				})
			})
			began := time.Now()
			answers, err := connectTo(t, Config{Endpoints: []string{f.address}}).KeepAlive(within(t, time.Minute), 1)
			require.NoError(t, err)
			drained(answers)
			require.Equal(t, time.Minute, time.Since(began), "TTL %d", ttl)
		})
	}
}

func TestKeepAlive_DropsALeaseWithAnEarlierDeadlineThanAllOthers(t *testing.T) {
	var k keeper
	now, short := time.Now(), &kept{}
	k.mu.kept = map[LeaseID]*kept{1: {deadline: now.Add(time.Hour)}, 2: {deadline: now.Add(3 * shortestLook)}}
	k.dropLateIfDue(now)
	k.mu.kept[3] = short
	k.setDeadlineLocked(short, now.Add(shortestLook))
	k.dropLateIfDue(now.Add(2 * shortestLook))
	require.Len(t, k.mu.kept, 2)
	k.dropLateIfDue(now.Add(4 * shortestLook))
	require.Len(t, k.mu.kept, 1)
}
