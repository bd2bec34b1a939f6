package processors

import (
	"sync/atomic"
	"time"
)

// recently is how long a request counts as a sign that more will follow.
const recently = 20 * time.Millisecond

// Activity records that requests are handled, so that long work can leave the processors to them. The zero value
// is ready for use. It is safe for concurrent use.
type Activity struct {
	noted atomic.Bool
	seen  atomic.Pointer[time.Time] // the last time that Recent found noted to be true
}

// Note records a request. It does not read the clock.
func (a *Activity) Note() {
	if !a.noted.Load() {
		a.noted.Store(true)
	}
}

// Recent reports whether a request was noted since the previous call, or was seen by a call less
// than 20 ms (recently) before now.
func (a *Activity) Recent(now time.Time) bool {
	if a.noted.Swap(false) {
		a.seen.Store(new(now))
	}
	seen := a.seen.Load()
	return seen != nil && now.Sub(*seen) < recently
}
