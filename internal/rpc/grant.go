package rpc

import (
	"slices"
	"time"
)

// A message above the initial window of its stream needs a grant: a window for its rest, which it may always fill. The granted messages
// of a connection total half of PartialBytes, so that many large messages arrive one after the other.
//
// A proxy cannot always follow that order. The data of the waiting streams may fill its buffers, and then the data of the
// granted ones never reaches it. So if the granted messages stall, all streams get their windows, and PartialBytes decides.

// grantStall is how long the granted messages may stall while others wait.
const grantStall = time.Second

// grants has the windows of the large messages of a connection. Conn.mu guards it.
type grants struct {
	bytes   int64 // the sum of Call.granted
	waiting []*Call
	gone    int // about how many calls in waiting have ended

	movedAt int64 // when a grant was made, a granted or waiting message got bytes, or the client was last kept from sending
	stalled bool  // no call waits or gets a grant, until the present grants have ended
}

// grantLocked opens the stream's window for the rest of an accepted message, or lets the call wait for a grant.
func (c *Conn) grantLocked(call *Call, rest int64) {
	// Grant one extra byte: some clients do not even send END_STREAM while the stream's window is
	// zero.
	need := rest + 1 - call.recvWindow
	if need <= 0 {
		return
	}
	call.wants, call.askedForGrant = need, true
	g := &c.mu.in.grants
	g.waiting = append(g.waiting, call)
	c.grantNextLocked()
}

// grantNextLocked opens the windows of waiting calls, in their order.
func (c *Conn) grantNextLocked() {
	g := &c.mu.in.grants
	for ; len(g.waiting) > 0; g.waiting[0], g.waiting = nil, g.waiting[1:] {
		call := g.waiting[0]
		size := call.early + call.recvWindow + call.wants // the whole message, because a grant exempts all of it from PartialBytes
		switch {
		case call.closed || call.wants == 0:
			g.gone = max(g.gone-1, 0)
			continue
		case g.stalled: // a window without a grant
		case g.bytes == 0 || g.bytes+size <= int64(c.s.limits.PartialBytes)/2:
			g.bytes += size
			call.granted, g.movedAt = size, c.s.now()
		default:
			c.wakeAtLocked(g.movedAt + int64(grantStall))
			return
		}
		call.recvWindow += call.wants
		c.mu.out.ctl = appendWindowUpdate(c.mu.out.ctl, call.id, call.wants)
		call.wants = 0
	}
}

// checkGrantsLocked ends the wait for grants after a stall.
func (c *Conn) checkGrantsLocked(now int64) {
	g := &c.mu.in.grants
	if len(g.waiting) == 0 {
		return
	}
	if c.mu.in.window < maxFrame || c.mu.out.backlog() > c.s.limits.WriteBuffer { // this side does not let the client send
		g.movedAt = now
	}
	g.stalled = now >= g.movedAt+int64(grantStall)
	c.grantNextLocked()
}

// ungrantLocked releases a call's grant, so that waiting calls can get theirs.
func (c *Conn) ungrantLocked(call *Call) {
	g := &c.mu.in.grants
	if call.wants > 0 {
		call.wants = 0
		if g.gone++; g.gone > max(fewGone, len(g.waiting)/2) {
			g.waiting = slices.DeleteFunc(g.waiting, func(one *Call) bool { return one.wants == 0 })
			g.gone = 0
		}
	}
	if call.granted == 0 {
		return
	}
	g.bytes -= call.granted
	call.granted = 0
	g.stalled = g.stalled && g.bytes > 0
	c.grantNextLocked()
}
