package server

import (
	"time"

	"etcd.alt/internal/processors"
)

// restSpan is the sleep of paced background work. A shorter one would not shorten the sleep, because the runtime's
// network poller waits in whole milliseconds.
const restSpan = time.Millisecond

// Paced background work takes one part in paceShare of the processors. A single processor counts as two.
const paceShare = 6

// retrySpan is the pause before the store retries a compaction that has read corrupt data.
const retrySpan = 10 * time.Millisecond

// sampleSpan limits how long the raft loop waits for the metrics of the storage engine.
const sampleSpan = 2 * time.Millisecond

// pace returns a function for background work to call between its steps. Only one goroutine may use that function.
func (m *Member) pace() (rest func()) { return m.withinLimit(paceOn(processors.Own())) }

// paceBackup is like pace. While the member is idle, only its CPU limit applies.
func (m *Member) paceBackup() (rest func()) {
	return m.withinLimit(whileActive(&m.activity, paceOn(processors.Own())))
}

// restSweep implements replica.Config.Rest.
func (m *Member) restSweep(resume func()) { time.AfterFunc(restSpan, m.withinLimit(resume)) }

// limitCPU sleeps as long as the CPU limit of the container requires. The start and the stop may use the whole limit.
func (m *Member) limitCPU() {
	select {
	case <-m.ready:
		if m.govern != nil && !m.stopping() {
			m.govern()
		}
	default:
	}
}

// withinLimit returns a function that calls limitCPU and then next.
func (m *Member) withinLimit(next func()) func() {
	return func() {
		m.limitCPU()
		next()
	}
}

// paceOn returns the rests for n processors. With two of them, the work runs for 0.5 ms between its rests, and may delay each step
// of a request by that time. With more, requests find other processors.
func paceOn(n int) (rest func()) {
	if n >= paceShare {
		return func() {}
	}
	n = max(n, 2)
	workSpan := restSpan * time.Duration(n) / time.Duration(paceShare-n)
	began := time.Now()
	return func() {
		if time.Since(began) >= workSpan {
			time.Sleep(restSpan)
			began = time.Now()
		}
	}
}

// whileActive returns a function that calls rest only if a request was noted a moment ago.
func whileActive(requests *processors.Activity, rest func()) func() {
	return func() {
		if requests.Recent(time.Now()) {
			rest()
		}
	}
}
