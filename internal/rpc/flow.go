package rpc

import (
	"slices"

	"golang.org/x/net/http2"
)

// ring is a first-in first-out queue of calls.
type ring struct {
	q    []*Call
	head int
}

func (r *ring) empty() bool { return r.head == len(r.q) }

func (r *ring) push(c *Call) {
	if r.head > 64 && r.head*2 > len(r.q) {
		n := copy(r.q, r.q[r.head:])
		clear(r.q[n:])
		r.q, r.head = r.q[:n], 0
	}
	r.q = append(r.q, c)
}

func (r *ring) pop() *Call {
	c := r.q[r.head]
	r.q[r.head] = nil
	r.head++
	if r.empty() {
		r.q, r.head = r.q[:0], 0
	}
	return c
}

func (r *ring) first() *Call { return r.q[r.head] }
func (r *ring) len() int     { return len(r.q) - r.head }

// sweep removes the calls that have ended.
func (r *ring) sweep() {
	r.q = slices.DeleteFunc(r.q[r.head:], func(c *Call) bool { return c.closed })
	r.head = 0
}

// fewGone bounds the ended calls in a queue: they are swept out when they exceed both fewGone and
// half of the queue. Otherwise a client that closes its window and cancels its calls could fill
// the memory.
const fewGone = 64

// leaveRingsLocked counts a call that ended while in a ring, and sweeps the rings if there are
// too many.
func (o *outbox) leaveRingsLocked() {
	if o.gone++; o.gone > max(fewGone, (o.small.len()+o.bulk.len())/2) {
		o.small.sweep()
		o.bulk.sweep()
		o.gone = 0
	}
}

// sentLocked records a DATA frame of n bytes.
func (o *outbox) sentLocked(n int) {
	o.window -= int64(n)
	o.framedLocked()
	o.allowLocked(3) // a PING, and a WINDOW_UPDATE for the stream and for the connection
}

// framedLocked records a HEADERS or DATA frame. If the client has cancelled its stream meanwhile, it may answer the
// frame with another RST_STREAM. Netty does that, and so grpc-java.
func (o *outbox) framedLocked() {
	o.wrote = true
	o.allowLocked(1)
}

// allowLocked lets the client send n more frames without a token.
func (o *outbox) allowLocked(n int) { o.answers = min(o.answers+n, maxAnswers) }

// queueLocked queues DATA of a call. The engine owns b from then on.
func (c *Conn) queueLocked(call *Call, b []byte) {
	if len(b) == 0 {
		return
	}
	call.queue = append(call.queue, b)
	c.mu.out.countQueued(call, len(b))
	if call.queued > bulkSize {
		call.bulk = true
	}
	if c.local != nil {
		c.local.moved.Broadcast()
		return
	}
	c.enrolLocked(call)
}

// drainedLocked is called when n bytes leave the queue of a call for its client.
func (c *Conn) drainedLocked(call *Call, n int) {
	c.mu.out.countQueued(call, -n)
	if call.sendable != nil {
		call.drainedAt = c.s.now()
	}
}

// countQueued adds n to the queued bytes of a call.
func (o *outbox) countQueued(call *Call, n int) {
	call.queued += n
	o.queued += n
	if call.sendable != nil && !call.oneReply {
		o.streamed += n
	} else if call.large {
		o.queuedLarge += n
	}
}

// enrolLocked adds a call to its ring if it has DATA and its window is open.
func (c *Conn) enrolLocked(call *Call) {
	if call.inRing || call.queued == 0 || call.sendWindow <= 0 {
		return
	}
	call.inRing = true
	if call.bulk {
		c.mu.out.bulk.push(call)
	} else {
		c.mu.out.small.push(call)
	}
}

// dropQueueLocked drops the queued DATA of a call.
func (c *Conn) dropQueueLocked(call *Call) {
	c.mu.out.countQueued(call, -call.queued)
	call.queue, call.queueOff = nil, 0
}

// nextTurnLocked selects the call that sends DATA next. Small and bulk calls alternate, and each
// kind is in order. Bulk calls leave connReserve of the client's connection window to the others,
// so that a large reply does not hold up watch events; the reserve is released if it blocks bulk
// calls for reserveStall. allow is how much of the connection window may be used. call is nil if
// none can send.
func (c *Conn) nextTurnLocked() (call *Call, allow int64) {
	o := &c.mu.out
	for !o.small.empty() && o.small.first().bulk { // its queue has grown since it was added
		o.bulk.push(o.small.pop())
	}
	reserve := int64(connReserve)
	if o.reserveOff {
		reserve = 0
	}
	smallOK := !o.small.empty() && o.window > 0
	bulkOK := !o.bulk.empty() && o.window > reserve
	switch {
	case smallOK && (!bulkOK || !o.bulkTurn):
		o.bulkTurn = true
		return o.small.pop(), o.window
	case bulkOK:
		o.bulkTurn = false
		return o.bulk.pop(), o.window - reserve
	}
	if !o.bulk.empty() && o.window > 0 && o.stalledAt == 0 {
		// Only the reserve blocks bulk calls. Some clients open their window again only when it
		// is used up, so the reserve is released after reserveStall.
		o.stalledAt = c.s.now()
		c.wakeAtLocked(o.stalledAt + int64(reserveStall))
	}
	return nil, 0
}

// pumpLocked moves queued DATA into the output buffer, one frame per turn, as far as the
// client's windows and outTarget allow. Small replies are written to that buffer directly. They do not count
// against outTarget, or a client with many small calls would get no data of its streams.
func (c *Conn) pumpLocked() {
	o := &c.mu.out
	for limit := len(o.out) + outTarget; o.queued > 0 && len(o.out) < limit; {
		call, allow := c.nextTurnLocked()
		if call == nil {
			return
		}
		call.inRing = false
		if call.closed {
			o.gone = max(o.gone-1, 0)
		}
		if call.closed || call.queued == 0 || call.sendWindow <= 0 {
			continue
		}
		n := int(min(int64(call.queued), call.sendWindow, allow, maxFrame))
		last := n == call.queued && call.ended && call.endBlock == nil
		var flags http2.Flags
		if last {
			flags = http2.FlagDataEndStream
		}
		o.out = appendFrameHeader(o.out, n, http2.FrameData, flags, call.id)
		o.sentLocked(n)
		call.sendWindow -= int64(n)
		c.drainedLocked(call, n)
		for n > 0 {
			head := call.queue[0][call.queueOff:]
			k := min(n, len(head))
			o.out = append(o.out, head[:k]...)
			n -= k
			call.queueOff += k
			if k == len(head) {
				call.sentPieceLocked()
			}
		}
		if call.queued == 0 {
			call.queue, call.bulk = nil, false
			if call.ended {
				c.endedLocked(call, last)
				continue
			}
		}
		if call.sendable != nil {
			call.sendable.Signal()
			call.tellRoomLocked()
		}
		c.enrolLocked(call)
	}
}

// endLocked ends the server's half of the stream when the queue is empty: with a header block,
// or with an empty DATA frame if block is nil.
func (c *Conn) endLocked(call *Call, block []byte) {
	call.ended, call.endBlock = true, block
	c.madeLocked(call)
	if c.local != nil {
		call.remoteEnded = true // there is no client to inform
		c.local.moved.Broadcast()
	}
	if call.queued == 0 {
		c.endedLocked(call, false)
	}
}

// endedLocked writes the last frame of a call and closes the call. done means that the last DATA
// frame had END_STREAM, so no further frame is needed. If the client has not ended its half, the
// stream is reset.
func (c *Conn) endedLocked(call *Call, done bool) {
	o := &c.mu.out
	switch {
	case c.local != nil:
		c.local.complete = true
	case done:
	case call.endBlock != nil:
		c.headersLocked(call.id, call.endBlock, true)
	default:
		o.out = appendFrameHeader(o.out, 0, http2.FrameData, http2.FlagDataEndStream, call.id)
		o.framedLocked()
	}
	if !call.remoteEnded {
		if call.m == nil {
			// An HTTP client may still be sending its body. The engine drops the body, and resets
			// the stream only if the body has not ended after lingerTime.
			call.lingers = true
			call.deadline = c.s.now() + int64(lingerTime)
			c.scheduleLocked(call)
			return
		}
		c.resetFrameLocked(call.id, http2.ErrCodeNo)
	}
	c.closeLocked(call)
}

// headersLocked writes a header block to the output buffer. HEADERS are not flow controlled.
func (c *Conn) headersLocked(id uint32, block []byte, end bool) {
	if c.local != nil {
		return
	}
	o := &c.mu.out
	if o.shrinkTable {
		o.shrinkTable = false
		block = append([]byte{hpackTableSize0}, block...)
	}
	o.out = appendHeaders(o.out, id, block, end)
	o.framedLocked()
}

// resetFrameLocked writes RST_STREAM after the stream's other output. Nothing may follow a
// reset on its stream.
func (c *Conn) resetFrameLocked(id uint32, code http2.ErrCode) {
	if c.local != nil {
		return
	}
	c.mu.out.out = appendRST(c.mu.out.out, id, code)
	c.mu.in.noteReset(id)
	if code == http2.ErrCodeNo { // the answer has preceded the end of the request
		c.mu.in.late = min(c.mu.in.late+c.s.limits.StreamWindow/maxFrame+1, maxAnswers)
	}
}

// windowLocked processes a WINDOW_UPDATE for the connection.
func (c *Conn) windowLocked(n int64) error {
	o := &c.mu.out
	if o.window += n; o.window > maxWindow {
		return http2.ConnectionError(http2.ErrCodeFlowControl)
	}
	o.stalledAt, o.reserveOff = 0, false
	return nil
}

// inbound has the receive side of the connection. Conn.mu guards it.
type inbound struct {
	window     int64 // how much the client may still send
	credit     int64 // bytes to credit; negative after an early credit
	partial    int64 // bytes of incomplete messages, credited early
	lent       int64 // the sum of Call.lent
	grants     grants
	converting int64 // the sum of LocalCall.converting

	resets [64]uint32 // the last streams that were reset: late frames for them are not an error
	nreset int
	late   int // DATA frames for closed streams that need no token: a stream window for each early answer
}

func (in *inbound) noteReset(id uint32) {
	in.resets[in.nreset%len(in.resets)] = id
	in.nreset++
}

func (in *inbound) wasReset(id uint32) bool {
	for _, r := range in.resets {
		if r == id {
			return true
		}
	}
	return false
}

// creditLocked credits n bytes to the connection's receive window. It queues a WINDOW_UPDATE once
// the credit reaches a quarter of ConnWindow.
func (c *Conn) creditLocked(n int64) {
	if c.local != nil {
		c.local.moved.Broadcast()
		return
	}
	in := &c.mu.in
	in.credit += n
	if in.credit >= int64(c.s.limits.ConnWindow)/4 {
		c.mu.out.ctl = appendWindowUpdate(c.mu.out.ctl, 0, in.credit)
		if in.window < maxFrame {
			in.grants.movedAt = c.s.now()
		}
		in.window += in.credit
		in.credit = 0
	}
}

// creditStreamLocked opens the stream's window again, up to its size less the unhandled
// bytes, once the increment is at least half of the initial size.
func (c *Conn) creditStreamLocked(call *Call) {
	if c.local != nil {
		return
	}
	initial := int64(c.s.limits.StreamWindow)
	owed := initial + call.lent - call.recvWindow - call.recvHeld
	if owed < max(initial/2, 1) || call.remoteEnded || call.closed {
		return
	}
	owed += c.lendWindowLocked(call)
	call.recvWindow += owed
	c.mu.out.ctl = appendWindowUpdate(c.mu.out.ctl, call.id, owed)
}

// lendWindowLocked enlarges the window of a web request while its handler reads the body, and returns the increment.
// Otherwise an upload would take a round trip for each StreamWindow. All requests share half of ConnWindow, so
// handlers that stop reading leave room for other calls. Streams get nothing, because they would keep it for long.
func (c *Conn) lendWindowLocked(call *Call) int64 {
	if call.m != nil || !call.oneReply {
		return 0
	}
	shared := int64(c.s.limits.ConnWindow) / 2
	wanted := call.h.contentLength
	if wanted < 0 {
		wanted = shared / 2
	}
	n := min(wanted-call.lent, shared-c.mu.in.lent)
	call.lent += n
	c.mu.in.lent += n
	return n
}

// partialLocked counts n bytes of an incomplete message. The connection is credited at once, so
// that large messages that arrive together cannot use up its window and block each other.
// partialLocked returns false if the incomplete messages exceed PartialBytes, except that a message
// with a grant may always complete.
func (c *Conn) partialLocked(call *Call, n int64) bool {
	in := &c.mu.in
	in.partial += n
	call.early += n
	c.creditLocked(n)
	if call.granted > 0 || call.wants > 0 {
		in.grants.movedAt = c.burstAt
	}
	return call.granted > 0 || in.partial <= int64(c.s.limits.PartialBytes)
}

// completeLocked stops counting a message against PartialBytes, and takes back its early credit.
// Its bytes are credited again when it is handled.
func (c *Conn) completeLocked(call *Call) {
	in := &c.mu.in
	in.partial -= call.early
	in.credit -= call.early
	call.early = 0
	c.ungrantLocked(call)
}
