package rpc

import (
	"time"

	"golang.org/x/net/http2"
)

// bucket is a token bucket. The connection's goroutine owns it.
type bucket struct {
	tokens, burst, rate int64
	at                  int64 // when it was last filled
}

func newBucket(burst, rate int, now int64) bucket {
	return bucket{tokens: int64(burst), burst: int64(burst), rate: int64(rate), at: now}
}

func (b *bucket) take(s *Server) bool {
	if b.tokens > 0 {
		b.tokens--
		return true
	}
	now := s.now()
	if passed := now - b.at; passed < b.burst*int64(time.Second)/b.rate {
		b.tokens = passed * b.rate / int64(time.Second)
	} else {
		b.tokens = b.burst
	}
	b.at = now
	if b.tokens <= 0 {
		return false
	}
	b.tokens--
	return true
}

func (b *bucket) give(n int64) { b.tokens = min(b.tokens+n, b.burst) }

// flood charges a token for a frame without payload, and returns an error if none is left.
func (c *Conn) flood() error {
	if !c.control.take(c.s) {
		return calmDown("too_many_control_frames")
	}
	return nil
}

// floodLocked is like flood, but first uses up the free frames that the client is allowed in
// response to HEADERS and DATA; see outbox.answers.
func (c *Conn) floodLocked() error {
	if o := &c.mu.out; o.answers > 0 {
		o.answers--
		return nil
	}
	return c.flood()
}

// youngCall is the age up to which a cancelled stream may count as a rapid reset. Clients cancel
// older ones in large numbers: streams that end with one context, or with one deadline.
const youngCall = time.Second

// chargeResetLocked charges a token for the client's reset of a call, and returns an error if none is left. A reset
// after a request is free, because a busy client or a proxy sends thousands of them at once.
func (c *Conn) chargeResetLocked(call *Call) error {
	if call.m == nil || call.begun || call.received || !c.rapidLocked(call) {
		return nil
	}
	return c.flood()
}

// rapidLocked reports whether a call is young and unanswered. A call does not count if the time left
// until its deadline is at most an eighth of its age: it would end soon anyway.
func (c *Conn) rapidLocked(call *Call) bool {
	now := c.s.now()
	age := now - call.began
	switch {
	case call.answered, call.headersSent, age >= int64(youngCall):
		return false
	}
	return call.deadline == 0 || call.deadline-now > age/8
}

// pingPolice counts PINGs that come too often. The connection's goroutine owns it.
type pingPolice struct {
	last    int64
	strikes int
}

const maxPingStrikes = 2

func (c *Conn) onPing(f *http2.PingFrame) error {
	if f.IsAck() {
		c.onPingAck(f.Data)
		return c.flood()
	}
	c.mu.Lock()
	if err := c.floodLocked(); err != nil {
		c.mu.Unlock()
		return err
	}
	p, now := &c.pings, c.s.now()
	c.ackLocked(f.Data, now)
	ok := c.controlLocked()
	// Clients send a PING after received DATA to measure the bandwidth. Such a PING is not a
	// strike.
	wrote := c.mu.out.wrote
	c.mu.out.wrote = false
	idle := len(c.mu.calls) == 0
	c.mu.Unlock()
	if !ok {
		return errDead
	}
	least := c.s.limits.PingInterval
	if idle {
		least = c.s.limits.PingIdleInterval
	}
	last := p.last
	p.last = now
	switch {
	case wrote:
		p.strikes = 0
	case last != 0 && now-last < int64(least):
		if p.strikes++; p.strikes > maxPingStrikes {
			return calmDown("too_many_pings")
		}
	}
	return nil
}

const (
	busyPings = 10 * time.Millisecond // a client is busy if its PINGs are closer together
	ackDelay  = 40 * time.Millisecond // how long the acknowledgement for a busy client waits at most
)

// ackLocked queues the acknowledgement of a PING. grpc-go sends a PING whenever it receives DATA and has no PING in
// flight. If each got a write of its own, a busy client would cause up to two writes for each call. So its
// acknowledgement follows the next output, or is sent by the timer.
func (c *Conn) ackLocked(data [8]byte, now int64) {
	o := &c.mu.out
	if o.wrote && len(o.ack) == 0 && c.pings.last != 0 && now-c.pings.last < int64(busyPings) {
		o.ack = appendPing(o.ack, true, data)
		c.wakeAtLocked(now + int64(ackDelay))
		return
	}
	o.ctl, o.ack = append(o.ctl, o.ack...), o.ack[:0]
	o.ctl = appendPing(o.ctl, true, data)
}
