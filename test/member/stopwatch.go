package member

import (
	"sync"
	"testing"
	"time"
)

const (
	stopwatchPause = 10 * time.Millisecond
	// onTime is how late a pause may end on an idle machine.
	onTime = 2 * time.Millisecond
)

// Stopwatch returns a function that reports the elapsed time minus the delays caused by a busy
// machine. The delays are measured as the total overrun of repeated short sleeps. Tests compare
// the result with upper limits.
func Stopwatch(t testing.TB) (took func() time.Duration) {
	t.Helper()
	began := time.Now()
	var mu sync.Mutex
	delays, pause := time.Duration(0), began // pause is when the current sleep began
	late := func(now time.Time) time.Duration {
		if by := now.Sub(pause) - stopwatchPause; by > onTime {
			return by
		}
		return 0
	}
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-time.After(stopwatchPause):
			case <-stop:
				return
			}
			mu.Lock()
			now := time.Now()
			delays, pause = delays+late(now), now
			mu.Unlock()
		}
	}()
	t.Cleanup(func() { close(stop); <-stopped })
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		now := time.Now()
		return now.Sub(began) - delays - late(now) // the current sleep may be overdue, too
	}
}
