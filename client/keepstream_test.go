package client

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// keepAliveWithDelays keeps a lease with a TTL of 30 s alive for up to ten minutes, and returns how long its channel
// stays open. delay returns the time until an answer, by the time of its request.
func keepAliveWithDelays(t *testing.T, delay func(at time.Duration) time.Duration) (open time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		f := startNear(t, func(c *received) error {
			return serveKeepAlive(c, func(int64) int64 {
				c.pause(delay(time.Since(began)))
				return 30
			})
		})
		out, err := connectTo(t, Config{Endpoints: []string{f.address}}).KeepAlive(within(t, 10*time.Minute), 1)
		require.NoError(t, err)
		drained(out)
		open = time.Since(began)
	})
	return open
}

func TestKeepAlive_SurvivesAnswersThatBecomeSlow(t *testing.T) {
	require.Equal(t, 10*time.Minute, keepAliveWithDelays(t, func(at time.Duration) time.Duration {
		if at < time.Second {
			return 0
		}
		return 14 * time.Second
	}))
}

// The second request leaves after about 10 s. Its answer arrives while a request on a newer stream is pending.
func TestKeepAlive_ALateAnswerCountsFromItsOwnRequest(t *testing.T) {
	var asked time.Duration
	open := keepAliveWithDelays(t, func(at time.Duration) time.Duration {
		switch {
		case at < time.Second:
			return 0
		case at < 11*time.Second:
			asked = at
			return 14 * time.Second
		}
		return time.Hour
	})
	require.InDelta(t, asked.Seconds()+30, open.Seconds(), 0.1)
}

// Lease 1 is revoked and granted again with a shorter TTL while its answer is delayed. Lease 2 keeps the stream open.
func TestKeepAlive_IgnoresALateAnswerForAnEarlierCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		f := startNear(t, func(c *received) error {
			if c.nth > 1 {
				<-c.ctx.Done()
			}
			c.pause(18 * time.Second)
			return serveKeepAlive(c, func(int64) int64 { return 30 })
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		_, err := c.KeepAlive(t.Context(), 2, WithGranted(began, 30))
		require.NoError(t, err)
		first, err := c.KeepAlive(within(t, 16*time.Second), 1, WithGranted(began, 30))
		require.NoError(t, err)
		drained(first)
		second, err := c.KeepAlive(t.Context(), 1, WithGranted(time.Now(), 5))
		require.NoError(t, err)
		drained(second)
		require.InDelta(t, 16+5, time.Since(began).Seconds(), 0.1)
	})
}

// connectToSlowHangingWell returns a client of three members that renew leases for 30 s. The first member to get a
// request delays its answers by the result of delay. The second one hangs, and the third one answers at once.
func connectToSlowHangingWell(t *testing.T, delay func() time.Duration) *Client {
	var asked atomic.Int64
	var endpoints []string
	for range 3 {
		place := sync.OnceValue(func() int64 { return asked.Add(1) })
		endpoints = append(endpoints, startNear(t, func(c *received) error {
			return serveKeepAlive(c, func(int64) int64 {
				switch place() {
				case 1:
					c.pause(delay())
				case 2:
					<-c.ctx.Done()
				}
				return 30
			})
		}).address)
	}
	return connectTo(t, Config{Endpoints: endpoints})
}

func TestKeepAlive_LeavesAMemberThatHangsAfterALateAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c := connectToSlowHangingWell(t, func() time.Duration { return min(2*time.Since(began), 14*time.Second) })
		out, err := c.KeepAlive(within(t, time.Minute), 1)
		require.NoError(t, err)
		drained(out)
		require.Equal(t, time.Minute, time.Since(began))
	})
}

func TestKeepAlive_RemembersTriedMembersAfterALateAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connectToSlowHangingWell(t, func() time.Duration { return 3 * time.Second })
		_, err := c.KeepAlive(t.Context(), 1)
		require.NoError(t, err)
		time.Sleep(3100 * time.Millisecond)
		c.keeper.asked.mu.Lock()
		defer c.keeper.asked.mu.Unlock()
		require.Len(t, c.keeper.asked.all, 2, "the next stream must avoid the member that hangs")
	})
}
