package watch

import (
	"runtime"
	"sync"
	"time"
)

// Runner has the goroutines of a hub: one for live watchers, and up to mostCatchingUp for lagging
// ones. The limit ensures that catching up leaves processors for other work.
type Runner struct {
	h    *Hub
	stop chan struct{}
	wg   sync.WaitGroup
}

// mostCatchingUp limits the streams that read from the store at the same time.
const mostCatchingUp = 4

// Pace calls step once. It may then wait, so that the next step delivers more changes at once. It must not wait
// after stop is closed.
type Pace func(step func(), stop <-chan struct{})

// Run starts the goroutines. They call now concurrently, to find out whether the disk is slow. The caller closes the Runner
// after the last call of Take.
func Run(h *Hub, pace Pace, now func() time.Time) *Runner {
	r := &Runner{h: h, stop: make(chan struct{})}
	h.prev.now = now
	r.wg.Go(func() { r.routineStep(pace) })
	for range min(mostCatchingUp, max(1, runtime.GOMAXPROCS(0)-1)) {
		r.wg.Go(r.routineCatchUp)
	}
	return r
}

// Close stops the goroutines and waits for their end.
func (r *Runner) Close() {
	close(r.stop)
	r.h.lagging.close()
	r.wg.Wait()
}

func (r *Runner) routineStep(pace Pace) {
	for {
		select {
		case <-r.h.Due():
			pace(r.h.Step, r.stop)
		case <-r.stop:
			return
		}
	}
}

func (r *Runner) routineCatchUp() {
	for s := r.h.lagging.pop(true); s != nil; s = r.h.lagging.pop(true) {
		r.h.CatchUp(s)
		runtime.Gosched()
	}
}
