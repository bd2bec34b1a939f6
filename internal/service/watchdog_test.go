package service

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// timedStream is a stream that records its times, as durations since began.
type timedStream struct {
	began              time.Time
	drainedAt, resetAt atomic.Int64
}

func (s *timedStream) now() int64 { return int64(time.Since(s.began)) }
func (s *timedStream) Reset()     { s.resetAt.Store(s.now()) }

func (s *timedStream) SinceDrained() time.Duration {
	return time.Duration(s.now() - s.drainedAt.Load())
}

func TestWatchdog_ResetsOnlyAStalledOrOverlongStream(t *testing.T) {
	const step = stalledListing * 3 / 4
	moves := func(w *watchdog, _ *timedStream) { w.moved() }
	drains := func(_ *watchdog, s *timedStream) { s.drainedAt.Store(s.now()) }
	for name, c := range map[string]struct {
		progress func(*watchdog, *timedStream)
		steps    int
		resetAt  time.Duration
	}{
		"no progress":              {nil, 0, stalledListing},
		"messages":                 {moves, 3, 3*step + stalledListing},
		"parts of a large message": {drains, 3, 3*step + stalledListing},
		"endless messages":         {moves, 100, longestListing},
		"an endless message":       {drains, 100, longestListing},
		"stopped":                  {func(w *watchdog, _ *timedStream) { w.stop() }, 1, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &timedStream{began: time.Now()}
			w := newWatchdog(s, longestListing)
			for range c.steps {
				time.Sleep(step)
				c.progress(w, s)
			}
			time.Sleep(2 * longestListing)
			require.Equal(t, c.resetAt, time.Duration(s.resetAt.Load()), name)
		})
	}
}

func TestWatchdog_CountsAPauseOfTheMemberAsOneStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause = 3 * stalledListing
		s := &timedStream{began: time.Now()}
		w := newWatchdog(s, longestListing)
		w.mu.timer.Reset(pause) // the timer of a paused process fires late
		synctest.Sleep(longestListing)
		require.Equal(t, pause+stalledListing-watchdogStep, time.Duration(s.resetAt.Load()))
	})
}
