package bubble

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// With synctest.Test, these timers crash the race detector.
func TestTest_RunsDueTimersOfSeveralGoroutines(t *testing.T) {
	processors := runtime.GOMAXPROCS(0)
	Test(t, func(*testing.T) {
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for range 5000 {
					fired := make(chan struct{})
					time.AfterFunc(0, func() { close(fired) })
					<-fired
				}
			})
		}
		all.Wait()
	})
	require.Equal(t, processors, runtime.GOMAXPROCS(0))
}
