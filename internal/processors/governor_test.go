package processors

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const period = 100 * time.Millisecond

// process simulates the CPU time of a process in a bubble. No kernel stops it.
type process struct {
	*Governor
	cpus   float64
	worked atomic.Int64 // CPU time of background work
}

// newProcess returns a process with a limit, of which requests steadily use a share.
func newProcess(cpus, requests float64) *process {
	p := &process{Governor: NewGovernor(), cpus: cpus}
	p.readLimit = func() limit { return limit{p.cpus, period} }
	p.cpuTime = func() time.Duration {
		return time.Duration(p.worked.Load()) + time.Duration(requests*cpus*float64(time.Since(p.began)))
	}
	return p
}

// work runs background work for 4 s. It returns the CPUs that the work has used on average, and those that the process has
// used in its busiest period.
func (p *process) work(workers int) (mean, peak float64) {
	const span, step = 40 * period, 400 * time.Microsecond
	end, before := time.Now().Add(span), p.worked.Load()
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for ; time.Now().Before(end); p.Rest() {
				time.Sleep(step)
				p.worked.Add(int64(step))
			}
		})
	}
	for time.Now().Before(end) {
		used := p.cpuTime()
		time.Sleep(period)
		peak = max(peak, float64(p.cpuTime()-used)/float64(period))
	}
	all.Wait()
	return float64(p.worked.Load()-before) / float64(span), peak
}

func TestGovernor_KeepsEachPeriodWithinTheLimit(t *testing.T) {
	for cpus, workers := range map[float64]int{0.1: 1, 0.5: 2, 1: 3, 4: 8} {
		for _, requests := range []float64{0, 0.2, 0.45} {
			synctest.Test(t, func(t *testing.T) {
				p := newProcess(cpus, requests)
				time.Sleep(time.Hour) // unused time earns no burst
				mean, peak := p.work(workers)
				require.Less(t, peak, cpus, "requests use %v", requests)
				require.InDelta(t, 0.7-requests, mean/cpus, 0.02, "requests use %v of %v CPUs", requests, cpus)
			})
		}
	}
}

func TestGovernor_ManyRequestsSuspendTheRests(t *testing.T) {
	for _, requests := range []float64{0.55, 0.7, 1} {
		synctest.Test(t, func(t *testing.T) {
			mean, _ := newProcess(0.5, requests).work(1)
			require.Greater(t, mean, 0.7, "requests use %v", requests)
		})
	}
}

func TestGovernor_ForgetsAnOldExcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(0.5, 0)
		p.worked.Add(int64(time.Hour))
		p.Rest()
		require.InDelta(t, period, time.Since(p.began), 100)
	})
}

func TestGovernor_FollowsANewLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(0, 0)
		for _, c := range []struct{ cpus, want float64 }{{0, 1}, {0.5, 0.35}, {2, 1}, {1, 0.7}, {0, 1}} {
			p.cpus = c.cpus
			time.Sleep(limitInterval)
			mean, _ := p.work(1)
			require.InDelta(t, c.want, mean, 0.02, "%v CPUs", c.cpus)
		}
	})
}
