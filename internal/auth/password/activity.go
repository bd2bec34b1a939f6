package password

import (
	"sync/atomic"
	"time"
)

// recently is how long a request counts as a sign that more will follow.
const recently = 20 * time.Millisecond

// activity records that requests are handled. Recording a request does not read the clock. It is
// safe for concurrent use.
type activity struct {
	noted atomic.Bool
	seen  atomic.Pointer[time.Time] // the last time that recent found noted to be true
}

// note records a request.
func (a *activity) note() {
	if !a.noted.Load() {
		a.noted.Store(true)
	}
}

// recent reports whether a request was noted since the previous call, or was seen by a call less
// than 20 ms (recently) before now.
func (a *activity) recent(now time.Time) bool {
	if a.noted.Swap(false) {
		a.seen.Store(new(now))
	}
	seen := a.seen.Load()
	return seen != nil && now.Sub(*seen) < recently
}
