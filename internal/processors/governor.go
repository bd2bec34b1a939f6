package processors

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Shares of the CPU limit.
const (
	// targetShare is the use of the whole process while background work runs. The remainder is for a burst, the last
	// step before a rest, and new requests.
	targetShare = 0.7
	// burstShare is the part of one period's quota by which the process may exceed the target before a rest.
	burstShare = 0.1
	// busyShare is the use during rests above which they are suspended. Otherwise requests could starve background work.
	busyShare = 0.5
)

// Spans, in periods of the CPU limit.
const (
	probePeriods     = 2  // rests of this total length are compared with busyShare
	suspendedPeriods = 10 // the time without rests after that comparison has failed
)

const (
	// sampleInterval is the least time between two readings of the CPU time. Each is a system call.
	sampleInterval = 500 * time.Microsecond
	// limitInterval is the least time between two readings of the limit. A running container can be resized.
	limitInterval = 10 * time.Second
)

// Governor keeps background work from using up the CPU limit of the control group. When the quota of a period is used up,
// the kernel stops all threads until the next period, so requests and heartbeats wait for up to 100 ms.
// All background work of a process shares one Governor. It is safe for concurrent use, and has no goroutine.
type Governor struct {
	readLimit func() limit
	cpuTime   func() time.Duration
	began     time.Time    // the other times count from here
	freeUntil atomic.Int64 // until this time, Rest returns at once

	mu struct {
		sync.Mutex
		limit      limit
		limitUntil time.Duration // the limit is read again after this time
		last       usage         // the totals at the last sample
		excess     time.Duration // CPU time beyond targetShare that no rest has made up for
		restUntil  time.Duration // the end of the newest rest
		rests      usage         // the sums of the rests since the last comparison with busyShare
	}
}

// usage is a span of time, and the CPU time of the process in it.
type usage struct{ wall, cpu time.Duration }

// NewGovernor returns a Governor for the control group of the process.
func NewGovernor() *Governor {
	return &Governor{began: time.Now(), cpuTime: cpuTime, readLimit: func() limit {
		if l := readLimit(os.DirFS("/")); l.cpus < float64(runtime.NumCPU()) {
			return l
		}
		return limit{} // the process cannot reach it
	}}
}

// Rest sleeps if the process is near its CPU limit, for at most one period. Background work calls it between its steps.
// Most calls only read the clock.
func (g *Governor) Rest() {
	if d := g.delay(); d > 0 {
		time.Sleep(d)
		g.delay() // measures the rest. Even if another one is due, the caller does one step first
	}
}

// delay returns the remaining time of the current rest, or 0. It begins a rest if one is due.
func (g *Governor) delay() time.Duration {
	if int64(time.Since(g.began)) < g.freeUntil.Load() {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Since(g.began)
	switch {
	case now < g.mu.restUntil:
		g.sampleLocked(now) // the caller's step has run during the rest, so only the remainder shows the use of requests
	case int64(now) >= g.freeUntil.Load():
		g.planLocked(now)
	}
	return max(g.mu.restUntil-now, 0)
}

// planLocked moves either restUntil or freeUntil beyond now.
func (g *Governor) planLocked(now time.Duration) {
	s := &g.mu
	if now >= s.limitUntil {
		s.limit, s.limitUntil = g.readLimit(), now+limitInterval
	}
	if s.limit.cpus == 0 {
		g.freeUntil.Store(int64(s.limitUntil))
		return
	}
	rested := s.restUntil > s.last.wall
	switch used := g.sampleLocked(now); {
	case rested && g.probeLocked(used):
		g.freeUntil.Store(int64(now + suspendedPeriods*s.limit.period))
	case s.excess > s.limit.share(burstShare, s.limit.period):
		s.restUntil = now + time.Duration(float64(s.excess)/(targetShare*s.limit.cpus))
	default:
		g.freeUntil.Store(int64(now + sampleInterval))
	}
}

// sampleLocked returns the usage since the last sample, and adds it to the excess.
func (g *Governor) sampleLocked(now time.Duration) usage {
	s, total := &g.mu, g.cpuTime()
	used := usage{now - s.last.wall, total - s.last.cpu}
	s.last = usage{now, total}
	s.excess += used.cpu - s.limit.share(targetShare, used.wall)
	s.excess = min(max(s.excess, 0), s.limit.share(targetShare, s.limit.period))
	return used
}

// probeLocked records a rest. After rests of probePeriods, it reports whether the process has exceeded busyShare in them.
func (g *Governor) probeLocked(rest usage) (busy bool) {
	s := &g.mu
	s.rests = usage{s.rests.wall + rest.wall, s.rests.cpu + rest.cpu}
	if s.rests.wall >= probePeriods*s.limit.period {
		busy, s.rests = s.rests.cpu > s.limit.share(busyShare, s.rests.wall), usage{}
	}
	return busy
}

// share returns a fraction of the CPU time that the limit allows in a span of time.
func (l limit) share(fraction float64, span time.Duration) time.Duration {
	return time.Duration(fraction * l.cpus * float64(span))
}
