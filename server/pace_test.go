package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A backup took three times its processor time, even on a large machine.
func TestPace_FollowsTheProcessors(t *testing.T) {
	const steps, step = 1000, 100 * time.Microsecond
	for n, share := range map[int]float64{1: 1. / 3, 2: 1. / 3, 3: 1. / 2, 4: 2. / 3, 5: 5. / 6, 6: 1, 64: 1} {
		synctest.Test(t, func(t *testing.T) {
			rest, began := paceOn(n), time.Now()
			for range steps {
				time.Sleep(step)
				rest()
			}
			require.InDelta(t, share, (steps*step).Seconds()/time.Since(began).Seconds(), 0.01, "%d processors", n)
		})
	}
}
