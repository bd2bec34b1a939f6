package peer

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// pace is the exponential backoff between attempts to reach a member. A TLS handshake takes a
// millisecond of CPU on both sides, so a member with a rejected certificate must not retry ten
// times a second.
type pace struct {
	first time.Duration // the pause after one failure

	mu struct {
		sync.Mutex
		pause time.Duration // after the next failure
		next  time.Time     // when the next try may begin
		ended chan struct{} // closed when the pause ends early
	}
}

func newPace(first time.Duration) *pace {
	p := &pace{first: first}
	p.mu.pause, p.mu.ended = first, make(chan struct{})
	return p
}

// failed begins a pause. It is capped at longest before a jitter of ±25% is applied.
func (p *pace) failed(longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause := min(p.mu.pause, longest)
	p.mu.next = time.Now().Add(pause*3/4 + rand.N(pause/2+1))
	p.mu.pause = min(pause*3/2, longest)
}

// reset ends the pause and makes the next one short.
func (p *pace) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.next.IsZero() {
		return
	}
	p.mu.pause, p.mu.next = p.first, time.Time{}
	close(p.mu.ended)
	p.mu.ended = make(chan struct{})
}

// pausing reports whether the next try must wait.
func (p *pace) pausing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().Before(p.mu.next)
}

// wait blocks until the next try may begin. It returns false if ctx ends first.
func (p *pace) wait(ctx context.Context) bool {
	p.mu.Lock()
	left, ended := time.Until(p.mu.next), p.mu.ended
	p.mu.Unlock()
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ended:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// unreachable reports whether no connection was made. Such a try costs next to nothing. All other
// failures cost a connection, and usually a TLS handshake: the member has refused a certificate,
// a cluster ID or a version, or its process hangs.
func unreachable(err error) bool {
	var dial *net.OpError
	return errors.As(err, &dial) && dial.Op == "dial"
}

// longestPause returns the maximum backoff after an error.
func (t *timing) longestPause(err error) time.Duration {
	if unreachable(err) {
		return t.redialMax
	}
	return t.refusedMax
}
