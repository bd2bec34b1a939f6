package client

import (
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

// The second request leaves after 10 s. Its answer arrives while a request on a newer stream is pending.
func TestKeepAlive_ALateAnswerCountsFromItsOwnRequest(t *testing.T) {
	open := keepAliveWithDelays(t, func(at time.Duration) time.Duration {
		switch {
		case at < time.Second:
			return 0
		case at < 11*time.Second:
			return 14 * time.Second
		}
		return time.Hour
	})
	require.InDelta(t, 40, open.Seconds(), 0.1)
}
