package rpc

import "golang.org/x/net/http2"

// Offer queues n messages, each with its five-byte prefix, if the stream's queue remains within
// budget bytes. If at most half of the budget is used, it accepts messages of any size. The
// bytes are copied. Offer never blocks and does not send; Flush does, or the next output of the
// connection.
//
// Any goroutine may call Offer, even concurrently with Send and Recv. It returns false if nothing
// was queued. After the end of the call it returns true, because the messages are not needed any
// more.
func (s *Stream) Offer(messages []byte, n, budget int) bool {
	call := s.call
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.answered || call.closed || c.mu.dead {
		return true
	}
	if call.queued > budget/2 && call.queued+len(messages) > budget {
		return false
	}
	call.sendHeadersLocked(s.header)
	rest := call.writeNowLocked(messages)
	if len(rest) > 0 && len(messages) > bulkSize {
		call.bulk = true // even if the rest is small
	}
	for len(rest) > 0 { // in pieces, so that the memory of sent pieces is freed
		piece := rest[:min(len(rest), maxFrame)]
		c.queueLocked(call, append(takeBuffer(len(piece)), piece...))
		rest = rest[len(piece):]
	}
	st := c.mu.counters.of(call.m)
	st.SentMsgs += uint64(n)
	st.SentBytes += uint64(len(messages) - 5*n)
	return true
}

// writeNowLocked writes frames directly into the output buffer, as long as the stream's queue is
// empty and the windows and the buffer have room. It returns the rest. If b is longer than
// bulkSize, it leaves connReserve of the connection's window to other calls.
func (call *Call) writeNowLocked(b []byte) (rest []byte) {
	o, reserve := &call.conn.mu.out, int64(0)
	if len(b) > bulkSize {
		reserve = connReserve
	}
	for len(b) > 0 && call.queued == 0 && len(o.out) < outTarget {
		n := min(len(b), maxFrame)
		if int64(n) > call.sendWindow || int64(n) > o.window-reserve {
			break
		}
		o.out = appendFrameHeader(o.out, n, http2.FrameData, 0, call.id)
		o.out = append(o.out, b[:n]...)
		o.sentLocked(n)
		call.sendWindow -= int64(n)
		b = b[n:]
	}
	return b
}

// Flush tries once to send the output of the stream's connection. It never blocks.
func (s *Stream) Flush() { s.call.conn.flush() }

// roomWait is a callback for when a stream has less to send.
type roomWait struct {
	below int
	ready func()
}

// Writable reports whether the stream's queued bytes are within the threshold given by below, or
// the call has ended. If it returns false, ready is called once, when the queue has shrunk to the
// threshold or the call ends. ready runs under the connection's lock, so it must only hand work to
// another goroutine.
func (s *Stream) Writable(below int, ready func()) bool {
	call := s.call
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.queued <= below || call.answered || call.closed || c.mu.dead {
		return true
	}
	call.waits = append(call.waits, roomWait{below, ready})
	return false
}

// tellRoomLocked calls the callbacks of Writable if the queue has shrunk to their threshold or
// the call has ended.
func (call *Call) tellRoomLocked() {
	kept := call.waits[:0]
	for _, w := range call.waits {
		if call.queued <= w.below || call.closed {
			w.ready()
		} else {
			kept = append(kept, w)
		}
	}
	clear(call.waits[len(kept):])
	call.waits = kept
}

// StopRecv makes a pending call and all later calls of Recv return io.EOF. Messages that were not
// received are dropped. Use it to end a handler from another goroutine.
func (s *Stream) StopRecv() {
	call := s.call
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(call.inbox) > 0 {
		call.popLocked()
	}
	call.stopped = true
	call.recvable.Broadcast()
}
