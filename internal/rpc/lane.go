package rpc

import "slices"

// lane is a class of the calls of a connection. Each lane has its own queue of held calls and its own reservations
// for replies. Calls keep their order only within a lane.
type lane uint8

const (
	mainLane  lane = iota
	writeLane      // see Method.Writes
	largeLane      // calls of mainLane move here with a reply above largeReply
	numLanes
)

const (
	// largeReply is the size above which a reply may use largeLane, where it delays only other large replies. A client may leave
	// it unread and wait for further calls, because it blocks only the window of its own stream.
	largeReply = 256 << 10
	// mostLargeWaiting is how many calls may wait for room in largeLane before no handler runs. Each one keeps its request.
	mostLargeWaiting = 16
)

func (call *Call) lane() lane {
	switch {
	case call.large:
		return largeLane
	case call.m != nil && call.m.Writes:
		return writeLane
	}
	return mainLane
}

// laneFor returns the lane of a call for a reply of a size.
func (call *Call) laneFor(size int) lane {
	if l := call.lane(); l != mainLane || call.m == nil || size <= largeReply {
		return l
	}
	return largeLane
}

// heldCalls has the complete calls of a lane that wait for their handler's turn.
type heldCalls struct {
	calls   []*Call
	sweepAt int // length of calls at which it is searched for ended calls
}

// fewHeld is the minimum growth of heldCalls between two sweeps for ended calls.
const fewHeld = 1024

// ready runs a complete call, or holds it if other calls are held, InlineBudget is used up, or
// too many replies wait.
func (c *Conn) ready(call *Call, bytes int64, room bool) {
	call.begun, call.owed = true, bytes
	if !c.holds() && room {
		if call.started = c.s.now(); call.started-c.burstAt < int64(c.s.limits.InlineBudget) {
			c.run(call)
			return
		}
	}
	if call.inFrame {
		call.asm.buf = append(call.asm.buf[:0], call.payload...)
		call.payload, call.inFrame = call.asm.buf, false
	}
	c.mu.Lock()
	if call.held = true; call.closed {
		c.abandonLocked(call)
	}
	c.mu.Unlock()
	h := &c.held[call.lane()]
	if h.calls = append(h.calls, call); len(h.calls) > h.sweepAt {
		c.sweepHeld(h)
	}
}

// holds reports whether any lane has held calls. largeLane never has any.
func (c *Conn) holds() bool { return len(c.held[mainLane].calls)+len(c.held[writeLane].calls) > 0 }

// sweepHeld removes calls that have ended before their turn.
func (c *Conn) sweepHeld(h *heldCalls) {
	kept := h.calls[:0]
	for _, call := range h.calls {
		if call.Finished() {
			c.run(call) // for an ended call, run only cleans up
		} else {
			kept = append(kept, call)
		}
	}
	clear(h.calls[len(kept):])
	h.calls, h.sweepAt = kept, fewHeld+2*len(kept)
}

// abandonLocked is called when a held call ends. Its request keeps a part of the connection's window until a sweep, which
// only the connection's goroutine can do.
func (c *Conn) abandonLocked(call *Call) {
	if c.mu.abandoned += call.owed; c.sweepDueLocked() {
		c.kickLocked()
	}
}

// sweepDueLocked reports whether held calls that have ended keep too much of the connection's window.
func (c *Conn) sweepDueLocked() bool { return c.mu.abandoned > int64(c.s.limits.ConnWindow)/8 }

// sweepLanesLocked calls sweepHeld for all lanes. It releases the lock meanwhile.
func (c *Conn) sweepLanesLocked() {
	c.mu.abandoned = 0
	c.mu.Unlock()
	defer c.mu.Lock()
	for l := range numLanes {
		c.sweepHeld(&c.held[l])
	}
}

// runHeld runs held calls for the time of one InlineBudget. Of the lanes that have room, the one with the oldest
// call comes first, so that no lane starves.
func (c *Conn) runHeld() {
	if !c.holds() {
		return
	}
	c.burstAt = c.s.now()
	var done [numLanes]int
	for now := c.burstAt; now-c.burstAt < int64(c.s.limits.InlineBudget); now = c.s.now() {
		call := c.nextHeld(done)
		if call == nil {
			break
		}
		done[call.lane()]++
		call.started = now
		c.run(call)
	}
	for l := range numLanes {
		c.held[l].calls = slices.Delete(c.held[l].calls, 0, done[l])
	}
}

// nextHeld returns the held call that may run next, or nil. done has the number of calls to skip in each lane.
func (c *Conn) nextHeld(done [numLanes]int) (next *Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := range numLanes {
		rest := c.held[l].calls[done[l]:]
		if len(rest) > 0 && c.roomLocked(l) && !c.mu.dead && (next == nil || rest[0].id < next.id) {
			next = rest[0]
		}
	}
	return next
}

// runnableLocked reports whether a held call may run. If none may, kickForHeldLocked interrupts the next read
// when that changes.
func (c *Conn) runnableLocked() bool {
	for l := range numLanes {
		c.mu.kickOn[l] = len(c.held[l].calls) > 0
	}
	return c.takeKickLocked()
}

// kickForHeldLocked interrupts the read if a held call has room now.
func (c *Conn) kickForHeldLocked() {
	if c.takeKickLocked() {
		c.kickLocked()
	}
}

// takeKickLocked reports whether a lane in kickOn has room, and clears kickOn in that case.
func (c *Conn) takeKickLocked() bool {
	for l := range numLanes {
		if c.mu.kickOn[l] && c.roomLocked(l) {
			c.mu.kickOn = [numLanes]bool{}
			return true
		}
	}
	return false
}
