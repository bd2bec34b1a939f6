package rpc

import (
	"encoding/binary"
	"strconv"
	"strings"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// newCall returns a finished call for reuse, or a new one.
func (c *Conn) newCall() *Call {
	if n := len(c.free); n > 0 {
		call := c.free[n-1]
		c.free = c.free[:n-1]
		return call
	}
	return &Call{conn: c}
}

// ownHeaders returns the empty storage of a call for a header block that is not cacheable.
func (call *Call) ownHeaders() *headers {
	if call.own == nil {
		call.own = &headers{contentLength: -1}
	}
	return call.own
}

// headerBytes returns the size of the call's headers, as it counts towards the limits of memory.
func (call *Call) headerBytes() int {
	if call.h.uncounted {
		return 0
	}
	return call.h.size
}

const (
	maxFree     = 256     // finished calls kept per connection
	keepMessage = 4 << 10 // the largest message buffer that is kept for reuse
)

// recycle stores a call for reuse if it ended without being kept and without a context.
func (c *Conn) recycle(call *Call) {
	if call.kept || call.inRing || call.askedForGrant || call.ctx != nil || len(c.free) >= maxFree {
		return
	}
	own, buf := call.own, call.asm.buf[:0]
	if own != nil {
		own.reset()
	}
	*call = Call{conn: c, own: own}
	call.asm.buf = buf
	c.free = append(c.free, call)
}

// onRequest opens a call for a header block, or ends the request of an open call (trailers).
// fresh is an unused Call for the request, or nil if h came from the cache.
func (c *Conn) onRequest(fresh *Call, h *headers) error {
	id, end := c.block.id, c.block.endStream
	if id%2 == 0 {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	if id <= c.maxID {
		return c.onTrailers(id, end, h)
	}
	c.maxID = id
	c.mayReset++
	if c.block.selfDep {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	c.mu.Lock()
	if c.ignoredLocked(id) {
		c.mu.Unlock()
		return nil
	}
	if n := len(c.mu.calls); uint32(n) >= c.s.limits.MaxStreams || n >= mostStreams || c.mu.headers >= mostHeaders {
		c.resetFrameLocked(id, http2.ErrCodeRefusedStream)
		c.mu.Unlock()
		return c.flood()
	}
	c.mu.Unlock()
	if h.tooBig {
		return c.refuse(id, end, 431, "", status.Newf(codes.ResourceExhausted, "header list larger than %d bytes", c.s.limits.HeaderListBytes))
	}
	if h.problem() != "" {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	if end && h.contentLength > 0 {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	call := fresh
	if call == nil {
		call = c.newCall()
	}
	call.id, call.h = id, h
	call.sendWindow, call.recvWindow = 0, int64(c.s.limits.StreamWindow)
	call.remoteEnded = end

	if !h.isGRPC() || c.protocols&GRPC == 0 {
		// Requests that resemble gRPC, such as application/grpc-web, do not go to the web
		// handler.
		if c.s.web == nil || c.protocols&Web == 0 || c.protocols&GRPC != 0 && strings.HasPrefix(h.contentType, plainContentType) {
			return c.refuse(id, end, 415, "", status.Newf(codes.Internal, "invalid gRPC request content-type %q", h.contentType))
		}
		if c.open(call) {
			c.served()
			c.s.web.serveH2(call)
		}
		return nil
	}
	if h.method != "POST" {
		return c.refuse(id, end, 405, h.contentType, status.Newf(codes.Internal, "Received a HEADERS frame with :method %q which should be POST", h.method))
	}
	if h.timeout != "" {
		d, err := ParseTimeout(h.timeout)
		if err != nil {
			return c.refuse(id, end, 400, h.contentType, status.New(codes.Internal, err.Error()))
		}
		call.deadline = c.burstAt + int64(d)
	}
	m := c.s.byPath[h.path]
	if m == nil {
		return c.refuse(id, end, 200, h.contentType, c.s.unknown(h.path))
	}
	if e := h.encoding; e != "" && e != "identity" && e != "gzip" {
		return c.refuse(id, end, 200, h.contentType,
			status.Newf(codes.Unimplemented, "grpc: Decompressor is not installed for grpc-encoding %q", e),
			Field{"grpc-accept-encoding", "gzip,identity"})
	}
	call.m = m
	if !c.open(call) {
		return nil
	}
	if m.Stream != nil {
		c.startStream(call)
	} else if end {
		c.endUnary(call)
	}
	return nil
}

// open adds a call to the connection. It returns false if the timer has sent the last GOAWAY of a drain since
// onRequest checked for it.
func (c *Conn) open(call *Call) bool {
	c.mu.Lock()
	if c.ignoredLocked(call.id) {
		c.mu.Unlock()
		return false
	}
	c.mu.lastID = call.id
	call.sendWindow = c.mu.out.streamWindow
	c.mu.calls[call.id] = call
	c.mu.headers += call.headerBytes()
	call.began = c.burstAt
	if call.m != nil {
		c.mu.counters.of(call.m).Started++
	}
	c.scheduleLocked(call)
	c.mu.Unlock()
	return true
}

// ignoredLocked reports whether a stream began after the last GOAWAY. The client knows that such a stream is not served.
func (c *Conn) ignoredLocked(id uint32) bool { return c.mu.drainPhase == drainDone && id > c.mu.lastOK }

// onTrailers processes the second header block of a stream. gRPC clients send none; HTTP allows
// it at the end of a request.
func (c *Conn) onTrailers(id uint32, end bool, h *headers) error {
	c.mu.Lock()
	call := c.mu.calls[id]
	if call == nil {
		known := c.mu.in.wasReset(id) || c.ignoredLocked(id)
		c.mu.Unlock()
		if known {
			return c.flood()
		}
		return http2.ConnectionError(http2.ErrCodeStreamClosed)
	}
	if call.remoteEnded {
		c.mu.Unlock()
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
	}
	if !end || h.bad != "" || h.method != "" || h.path != "" || h.scheme != "" || h.authority != "" {
		c.mu.Unlock()
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	call.remoteEnded = true
	answered := call.answered
	room := c.roomLocked(call.lane())
	if call.lingers {
		c.closeLocked(call)
	}
	c.mu.Unlock()
	if want := call.h.contentLength; want >= 0 && call.body != want {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	switch {
	case answered:
	case call.m == nil:
		c.webData(call, nil, true)
	case call.m.Inline != nil:
		c.unaryData(call, nil, true, room)
	default:
		c.streamData(call, nil, true)
	}
	return nil
}

// refuse answers a request for which no call was opened.
func (c *Conn) refuse(id uint32, end bool, httpStatus int, contentType string, st *status.Status, extra ...Field) error {
	if contentType == "" {
		contentType = plainContentType
	}
	block := []byte{hpackStatus200}
	if httpStatus != 200 {
		block = appendIndexedField(block[:0], staticStatus, strconv.Itoa(httpStatus))
	}
	block = appendIndexedField(block, staticContentTyp, contentType)
	block = appendFields(appendStatus(block, st), extra)
	c.mu.Lock()
	c.mu.lastID = id
	c.headersLocked(id, block, true)
	if !end {
		c.resetFrameLocked(id, http2.ErrCodeNo)
	}
	c.mu.counters.unknown++
	c.mu.Unlock()
	return nil
}

// unknown returns the status for a path without a method.
func (s *Server) unknown(path string) *status.Status {
	service, m, ok := strings.CutLast(strings.TrimPrefix(path, "/"), "/")
	if !ok {
		return status.Newf(codes.Unimplemented, "malformed method name: %q", path)
	}
	if s.services[service] {
		return status.Newf(codes.Unimplemented, "unknown method %v for service %v", m, service)
	}
	return status.Newf(codes.Unimplemented, "unknown service %v", service)
}

// refuseCall answers an open call with an error of the engine.
func (c *Conn) refuseCall(call *Call, st *status.Status) { call.fail(st, nil, nil) }

func tooLarge(n uint32, max int) *status.Status {
	return status.Newf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", n, max)
}

// feedStatus returns the error for an invalid message.
func (c *Conn) feedStatus(a *assembler, s feedState) *status.Status {
	if s == feedTooBig {
		return tooLarge(binary.BigEndian.Uint32(a.prefix[1:]), c.s.limits.MaxMessage)
	}
	return status.Newf(codes.Internal, "grpc: received unexpected payload format %d", a.prefix[0])
}

// unaryData collects the request of an inline method, and runs the method when the request is
// complete.
func (c *Conn) unaryData(call *Call, data []byte, end, room bool) {
	if call.begun {
		c.moreData(call, data)
		return
	}
	a, max := &call.asm, c.s.limits.MaxMessage
	if a.have == 0 && end && len(data) >= 5 && data[0] <= 1 {
		// The usual case: the whole message is in one frame, so it need not be copied.
		size := binary.BigEndian.Uint32(data[1:])
		if int(size) == len(data)-5 && int(size) <= max {
			a.prefix[0], a.have = data[0], 5
			call.payload, call.inFrame = data[5:], true
			c.ready(call, int64(len(data)), room)
			return
		}
	}
	whole, hadPrefix := a.complete(), a.have == 5
	rest, state := a.feed(data, max)
	n := int64(len(data))
	c.mu.Lock()
	if call.closed {
		c.creditLocked(n)
		c.mu.Unlock()
		return
	}
	fits := c.partialLocked(call, n)
	if state == feedMore && !hadPrefix && a.have == 5 {
		c.grantLocked(call, a.missing())
	}
	c.mu.Unlock()
	switch {
	case state == feedTooBig || state == feedBadFlag:
		c.refuseCall(call, c.feedStatus(a, state))
	case len(rest) > 0 || whole && n > 0:
		c.refuseCall(call, twoMessages)
	case !fits:
		c.refuseCall(call, status.New(codes.ResourceExhausted, "too many large requests arriving on one connection"))
	case end:
		c.endUnary(call)
	case !whole && a.complete():
		c.whole = append(c.whole, wholeCall{call, call.id})
	}
}

// twoMessages is the status for a second message of an inline method.
var twoMessages = status.New(codes.Internal, "cardinality violation: received multiple request messages for non-client-streaming RPC")

// moreData handles DATA that arrives after a call's request message.
func (c *Conn) moreData(call *Call, data []byte) {
	if len(data) > 0 {
		c.mu.Lock()
		c.creditLocked(int64(len(data)))
		c.mu.Unlock()
		c.refuseCall(call, twoMessages)
	}
}

// wholeCall is an inline call with a complete message but an open stream. The ID shows whether
// the Call was reused since.
type wholeCall struct {
	call *Call
	id   uint32
}

// runWhole runs the calls with a complete message when all frames read so far have been
// handled. Most clients end the stream with the message or in the next frame. Some leave it
// open until they have the answer.
func (c *Conn) runWhole() {
	if len(c.whole) == 0 {
		return
	}
	for _, w := range c.whole {
		if w.call.id == w.id && !w.call.begun {
			c.endUnary(w.call)
		}
	}
	clear(c.whole)
	c.whole = c.whole[:0]
}

// endUnary is called when the request of an inline call has ended or is complete.
func (c *Conn) endUnary(call *Call) {
	a := &call.asm
	switch {
	case a.have == 0:
		c.refuseCall(call, status.New(codes.Internal, "cardinality violation: received no request message from non-client-streaming RPC"))
	case !a.complete():
		c.refuseCall(call, status.New(codes.Internal, "unexpected EOF"))
	default:
		call.payload = a.buf
		c.mu.Lock()
		total := call.early
		c.completeLocked(call)
		room := c.roomLocked(call.lane())
		c.mu.Unlock()
		c.ready(call, total, room)
	}
}

// run calls an inline handler.
func (c *Conn) run(call *Call) {
	admitted := call.admit()
	size := len(call.payload) // the handler may free the payload
	if admitted {
		call.m.Inline(call)
		c.ran = true
	}
	if !call.whole {
		call.payload = nil
		if cap(call.asm.buf) > keepMessage {
			giveBuffer(call.asm.buf)
			call.asm.buf = nil
		}
	}
	c.mu.Lock()
	c.creditLocked(call.owed)
	st := c.mu.counters.of(call.m)
	st.ReceivedMsgs++
	st.ReceivedBytes += uint64(size)
	closed := call.closed
	if !closed {
		// It was not answered, or its reply waits for windows. So it must not be reused.
		call.Keep()
	}
	c.mu.Unlock()
	c.served()
	if closed {
		c.recycle(call)
	}
}

// admit does the last checks before a call's handler runs. It returns false if the call was
// answered or has ended.
func (call *Call) admit() bool {
	c := call.conn
	if call.deadline != 0 && c.s.now() >= call.deadline {
		call.Fail(codes.DeadlineExceeded, "context deadline exceeded")
		return false
	}
	if call.asm.prefix[0] == 1 {
		msg, st := c.s.inflate(call.payload, call.h.encoding)
		if st != nil {
			c.refuseCall(call, st)
			return false
		}
		call.payload, call.inFrame = msg, false
	}
	c.mu.Lock()
	open := !call.answered && !call.closed
	call.held = false
	c.mu.Unlock()
	return open
}

// served returns control tokens for a handled call or stream message.
func (c *Conn) served() { c.control.give(2) }
