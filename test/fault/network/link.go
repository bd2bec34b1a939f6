package network

import (
	"sync"
	"time"
)

// Loss is what a link does with bytes.
type Loss int

const (
	// Pass delivers them.
	Pass Loss = iota
	// Swallow loses them. A connection that has lost bytes is reset when the link is healed,
	// because no network delivers a stream with a gap.
	Swallow
	// Hold delays them until the link is healed, like a network that recovers before either
	// side times out.
	Hold
)

// Rule is the state of a link.
type Rule struct {
	Loss Loss
	// Delay is the minimal delay of bytes. Each piece gets an additional delay up to Jitter.
	// Bytes stay in order.
	Delay, Jitter time.Duration
}

// link is one direction between two members.
type link struct {
	mu struct {
		sync.Mutex
		rule    Rule
		changed chan struct{}  // closed when the rule changes
		conns   map[*conn]bool // the value is true if it has lost bytes
	}
}

func newLink() *link {
	l := &link{}
	l.mu.changed, l.mu.conns = make(chan struct{}), map[*conn]bool{}
	return l
}

// set changes the rule. If the link stops swallowing, set resets the connections that have lost bytes.
func (l *link) set(r Rule) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.rule.Loss == Swallow && r.Loss != Swallow {
		for c, lost := range l.mu.conns {
			if lost {
				c.reset()
			}
		}
	}
	l.mu.rule = r
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

func (l *link) add(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.conns[c] = false
}

func (l *link) remove(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.conns, c)
}

// now returns the rule, and a channel that is closed when it changes.
func (l *link) now() (Rule, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.rule, l.mu.changed
}

// swallows reports whether the link currently loses bytes. If so, it marks c as having lost some.
func (l *link) swallows(c *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.rule.Loss != Swallow {
		return false
	}
	l.mu.conns[c] = true
	return true
}
