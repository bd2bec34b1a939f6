package rpc

import (
	"context"
	"slices"
)

// A handler that answers on a worker, or after a wait, does not notice that the client has stopped
// reading. So it must call ReserveReply before it makes a large reply.

// rooms has the calls of a lane that wait for room, and the reserved bytes. Conn.mu guards it.
type rooms struct {
	promised int // reserved for replies that are being made
	waiting  []roomCall
	gone     int // about how many calls in waiting have ended
}

// roomCall is a waiting call.
type roomCall struct {
	call  *Call
	size  int
	ready func()
}

// waiters returns about how many open calls wait.
func (r *rooms) waiters() int { return len(r.waiting) - r.gone }

// roomLocked reports whether another reply of a lane may be made: the replies that wait for the socket or for the client's
// windows, plus the room reserved in the lane, do not exceed the limit WriteBuffer. The queues of largeLane count only there.
func (c *Conn) roomLocked(l lane) bool {
	used := c.mu.out.replies() + c.mu.rooms[l].promised
	if l == largeLane {
		return used <= c.s.limits.WriteBuffer
	}
	return used-c.mu.out.queuedLarge <= c.s.limits.WriteBuffer && c.mu.rooms[largeLane].waiters() <= mostLargeWaiting
}

// admitsLocked reports whether a call may reserve room in a lane without a wait.
func (c *Conn) admitsLocked(l lane) bool { return len(c.mu.rooms[l].waiting) == 0 && c.roomLocked(l) }

// ReserveReply reports whether a reply of about size bytes may be made now. If too many replies
// wait for the client or are being made, it returns false, and ready is called when the reply may
// be made, unless the call ends first. ready runs under the connection's lock, so it must only hand
// work to another goroutine. The call must have been kept. A LocalCall asks for room on the
// connection of its HTTP/2 request. If ready is nil, the call does not wait for room.
func (call *Call) ReserveReply(size int, ready func()) bool {
	c := call.conn
	if c.local != nil {
		return c.local.request == nil || c.local.request.ReserveReply(size, ready)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := call.laneFor(size)
	r := &c.mu.rooms[l]
	switch {
	case call.answered, call.closed, c.mu.dead, call.promised > 0:
		return true
	case c.admitsLocked(l):
		r.promised += size
		call.promised, call.large = size, l == largeLane
		return true
	case ready != nil:
		call.waitsForRoom, call.large = true, l == largeLane
		r.waiting = append(r.waiting, roomCall{call, size, ready})
	}
	return false
}

// chooseLaneLocked moves a call without a reservation to largeLane, if its reply belongs there and that lane has room.
func (c *Conn) chooseLaneLocked(call *Call, size int) {
	if call.promised == 0 && !call.waitsForRoom && call.laneFor(size) == largeLane {
		call.large = c.admitsLocked(largeLane)
	}
}

// madeLocked releases the room that a call has reserved for its reply. It is called when the call
// is answered, becomes a stream, or is closed.
func (c *Conn) madeLocked(call *Call) {
	if call.promised > 0 {
		c.mu.rooms[call.lane()].promised -= call.promised
		call.promised = 0
		c.giveRoomLocked()
		c.kickForHeldLocked() // if the client's window is closed, no write follows
	}
}

// leaveRoomsLocked releases the reservation of an ended call, or its place among the waiting
// calls.
func (c *Conn) leaveRoomsLocked(call *Call) {
	r := &c.mu.rooms[call.lane()]
	if call.waitsForRoom {
		call.waitsForRoom = false
		if r.gone++; r.gone > max(fewGone, len(r.waiting)/2) {
			r.waiting = slices.DeleteFunc(r.waiting, func(one roomCall) bool { return one.call.closed })
			r.gone = 0
		}
	}
	c.madeLocked(call)
	c.giveRoomLocked()
}

// giveRoomLocked calls the waiting callbacks, as far as there is room.
func (c *Conn) giveRoomLocked() {
	c.giveLaneRoomLocked(largeLane) // first, because its waiters can block the other lanes
	c.giveLaneRoomLocked(mainLane)
	c.giveLaneRoomLocked(writeLane)
}

func (c *Conn) giveLaneRoomLocked(l lane) {
	r := &c.mu.rooms[l]
	for len(r.waiting) > 0 && c.roomLocked(l) && !c.mu.dead {
		one := r.waiting[0]
		r.waiting[0] = roomCall{}
		r.waiting = r.waiting[1:]
		if one.call.answered || one.call.closed {
			r.gone = max(r.gone-1, 0)
			continue
		}
		r.promised += one.size
		one.call.promised, one.call.waitsForRoom = one.size, false
		one.ready()
	}
}

// streams marks the response to a web request as a stream, so that its queued data no longer counts
// as a reply.
func (call *Call) streams() {
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if !call.oneReply {
		return
	}
	call.oneReply = false
	c.mu.out.streamed += call.queued
	c.madeLocked(call)
	c.roomNowLocked()
}

// takeTurn blocks until an inline method may answer an HTTP/2 request, or ctx ends. As on the
// connection's own goroutine, one method runs at a time, and only if there is room for its
// reply. endTurn must follow.
func (call *Call) takeTurn(ctx context.Context) {
	call.conn.webTurn.Lock()
	ready := make(chan struct{})
	if !call.ReserveReply(0, func() { close(ready) }) {
		select {
		case <-ready:
		case <-ctx.Done():
		}
	}
}

// endTurn is called when the method has returned. reply is the size of its reply.
func (call *Call) endTurn(reply int) {
	c := call.conn
	c.mu.Lock()
	if call.oneReply && call.promised == 0 && !call.answered && !call.closed {
		call.promised = reply // until it is written
		c.mu.rooms[call.lane()].promised += reply
	}
	c.mu.Unlock()
	c.webTurn.Unlock()
}
