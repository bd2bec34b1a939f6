package rpc

import (
	"io"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Stream is a call with a StreamHandler. One goroutine may call Recv and another Send.
type Stream struct {
	*streamCall
	header, trailer []Field
}

// streamCall hides the methods of Call that a stream must not use.
type streamCall struct{ call *Call }

// Conn returns the connection of the call.
func (s *Stream) Conn() *Conn { return s.call.conn }

// Path returns the path of the method.
func (s *Stream) Path() string { return s.call.h.path }

// Metadata does the same as Call.Metadata.
func (s *Stream) Metadata(key string) (string, bool) { return s.call.Metadata(key) }

// SetUserData does the same as Call.SetUserData. The handler must call it before another
// goroutine gets the Stream.
func (s *Stream) SetUserData(mark any) {
	s.call.conn.mu.Lock()
	s.call.userData = mark
	s.call.conn.mu.Unlock()
}

// UserData does the same as Call.UserData.
func (s *Stream) UserData() any { return s.call.userData }

// EachMetadata does the same as Call.EachMetadata.
func (s *Stream) EachMetadata(f func(key, value string) bool) { s.call.EachMetadata(f) }

// SetHeader adds metadata that is sent before the first message. It must be called before Send.
func (s *Stream) SetHeader(fields ...Field) { s.header = append(s.header, fields...) }

// SetTrailer adds metadata that is sent after the last message.
func (s *Stream) SetTrailer(fields ...Field) { s.trailer = append(s.trailer, fields...) }

// inMessage is a message that waits for Recv.
type inMessage struct {
	data       []byte
	bytes      int64 // its size for flow control
	compressed bool
}

// startStream starts the goroutine of a call.
func (c *Conn) startStream(call *Call) {
	call.kept = true
	call.Context()
	c.mu.Lock()
	call.recvable, call.sendable = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	if call.remoteEnded {
		call.inboxEnd = io.EOF
	}
	c.mu.Unlock()
	c.s.wg.Add(1)
	go c.routineStream(call, call.m.Stream)
}

// Stream continues a kept call on a goroutine of its own, to send a reply in pieces. The caller
// must not use the Call afterwards. If the call has ended, Stream does not call h and returns
// false. Recv returns io.EOF, because the inline handler has already received the request.
func (call *Call) Stream(h StreamHandler) bool {
	c := call.conn
	call.Context()
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.answered || call.closed || c.mu.dead {
		return false
	}
	call.recvable, call.sendable = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	call.inboxEnd = io.EOF
	c.madeLocked(call) // its own windows limit what a stream sends
	// The connection is open, so Server.Close still waits for the goroutine.
	c.s.wg.Add(1)
	go c.routineStream(call, h)
	return true
}

// routineStream runs a StreamHandler. Server.Close cancels its context and waits for it.
func (c *Conn) routineStream(call *Call, h StreamHandler) {
	defer c.s.wg.Done()
	s := &Stream{streamCall: &streamCall{call}}
	err := h(call.Context(), s)
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.answered || c.mu.dead {
		return
	}
	call.answered = true
	if st := statusOf(err); st != nil {
		if !call.headersSent && len(s.header) > 0 {
			call.sendHeadersLocked(s.header)
		}
		call.failLocked(st, s.trailer)
	} else {
		call.sendHeadersLocked(s.header)
		call.code = codes.OK
		c.endLocked(call, appendFields([]byte(okTrailers), s.trailer))
	}
	c.flushLocked()
}

// endErrLocked returns the error of Recv and Send after the end of the call.
func (call *Call) endErrLocked() error {
	switch call.code {
	case codes.DeadlineExceeded:
		return status.Error(codes.DeadlineExceeded, "context deadline exceeded")
	case codes.OK, codes.Canceled:
		return status.Error(codes.Canceled, "context canceled")
	}
	return status.Error(call.code, "rpc: the call has ended")
}

// Reset ends the stream at once, with RST_STREAM. Waiting calls of Recv and Send return an
// error. Any goroutine may call it at any time.
func (s *Stream) Reset() { s.call.abort() }

// SinceDrained returns the time since the client last took bytes that had waited for it, or since the call began. It shows
// progress while Send waits behind a large message. Any goroutine may call it at any time.
func (s *Stream) SinceDrained() time.Duration {
	c := s.call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.s.now() - max(s.call.drainedAt, s.call.began))
}

// abort implements Stream.Reset.
func (call *Call) abort() {
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.closed || c.mu.dead {
		return
	}
	c.resetLocked(call, http2.ErrCodeInternal, codes.Internal)
	c.flushLocked()
}

// Recv returns the next message, which the caller owns. io.EOF means that the client has ended
// its half. Handlers may return other errors unchanged.
func (s *Stream) Recv() ([]byte, error) {
	call := s.call
	c := call.conn
	c.mu.Lock()
	call.awaitLocked()
	if call.answered || call.closed {
		defer c.mu.Unlock()
		return nil, call.endErrLocked()
	}
	if call.stopped {
		defer c.mu.Unlock()
		return nil, io.EOF
	}
	if len(call.inbox) == 0 {
		defer c.mu.Unlock()
		return nil, call.inboxEnd
	}
	m := call.popLocked()
	c.mu.Unlock()
	if m.compressed {
		raw, st := c.s.inflate(m.data, call.h.encoding)
		if st != nil {
			return nil, st.Err()
		}
		m.data = raw
	}
	c.mu.Lock()
	n := c.mu.counters.of(call.m)
	n.ReceivedMsgs++
	n.ReceivedBytes += uint64(len(m.data))
	c.mu.Unlock()
	return m.data, nil
}

// popLocked removes the first message from the inbox and credits its bytes to the windows.
func (call *Call) popLocked() inMessage {
	m := call.inbox[0]
	call.inbox[0] = inMessage{}
	if call.inbox = call.inbox[1:]; len(call.inbox) == 0 {
		call.inbox = nil
	}
	call.handledLocked(m.bytes)
	return m
}

func (call *Call) handledLocked(n int64) {
	c := call.conn
	call.recvHeld -= n
	c.creditLocked(n)
	c.creditStreamLocked(call)
	if len(c.mu.out.ctl) > 0 {
		c.flushLocked()
	}
}

// streamData splits a stream's DATA into messages for its inbox.
func (c *Conn) streamData(call *Call, data []byte, end bool) {
	max := c.s.limits.MaxMessage
	a := &call.asm
	c.mu.Lock()
	call.recvHeld += int64(len(data))
	if call.inboxEnd != nil { // an earlier message was refused
		c.creditLocked(int64(len(data)))
		c.mu.Unlock()
		return
	}
	c.mu.Unlock()
	for len(data) > 0 {
		hadPrefix := a.have == 5
		rest, state := a.feed(data, max)
		n := int64(len(data) - len(rest))
		c.mu.Lock()
		if call.closed {
			c.creditLocked(int64(len(data)))
			c.mu.Unlock()
			return
		}
		fits := true
		switch state {
		case feedDone:
			bytes := call.early + n
			c.completeLocked(call)
			call.inbox = append(call.inbox, inMessage{data: a.buf, bytes: bytes, compressed: a.prefix[0] == 1})
			call.received = true
			call.recvable.Signal()
			*a = assembler{}
		default:
			n = int64(len(data))
			fits = c.partialLocked(call, n)
			if state == feedMore && !hadPrefix && a.have == 5 {
				c.grantLocked(call, a.missing())
			}
		}
		c.mu.Unlock()
		switch {
		case state == feedTooBig || state == feedBadFlag:
			c.refuseMessage(call, c.feedStatus(a, state))
			return
		case !fits:
			c.refuseMessage(call, status.New(codes.ResourceExhausted, "too many large requests arriving on one connection"))
			return
		case state == feedDone:
			c.served()
		}
		data = rest
	}
	if end {
		c.mu.Lock()
		call.inboxEnd = io.EOF
		if a.have > 0 {
			call.inboxEnd = status.Error(codes.Internal, "unexpected EOF")
		}
		call.recvable.Signal()
		c.mu.Unlock()
	}
}

// refuseMessage drops the incomplete message of a call, and all later ones. If it is the first message, the call
// fails at once. Otherwise Recv returns the error after the earlier messages, so that the handler can answer them.
func (c *Conn) refuseMessage(call *Call, st *status.Status) {
	c.mu.Lock()
	if !call.received {
		c.mu.Unlock()
		c.refuseCall(call, st)
		return
	}
	defer c.mu.Unlock()
	dropped := call.early
	c.completeLocked(call)
	c.creditLocked(dropped)
	call.asm, call.inboxEnd = assembler{}, st.Err()
	call.recvable.Signal()
}

// Send sends m. It blocks while the stream has more than Limits.StreamBuffer queued, or more than
// Limits.WriteBuffer waits for the socket. Send does not retain m. An error means that the call has
// ended, or that m cannot be encoded.
func (s *Stream) Send(m Message) error {
	n := m.SizeVT()
	buf := messageBuffer(n)
	if k, err := m.MarshalToSizedBufferVT(buf[5:]); err != nil || k != n {
		return status.Errorf(codes.Internal, "grpc: error while marshaling: %d of %d bytes, %v", k, n, err)
	}
	return s.send(buf, n)
}

// send queues a message, or a piece of one if n < 0.
func (s *Stream) send(buf []byte, n int) error {
	call := s.call
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.waitToSendLocked(call); err != nil {
		return err
	}
	call.sendHeadersLocked(s.header)
	c.queueLocked(call, buf)
	if n >= 0 {
		call.countLocked(n)
	}
	c.flushLocked()
	return nil
}

// waitToSendLocked blocks until the stream may queue more.
func (c *Conn) waitToSendLocked(call *Call) error {
	for !call.answered && !call.closed && call.queued > c.s.limits.StreamBuffer {
		call.sendable.Wait()
	}
	for !call.answered && !call.closed && c.mu.out.backlog() > c.s.limits.WriteBuffer {
		c.room.Wait()
	}
	if call.answered || call.closed {
		return call.endErrLocked()
	}
	return nil
}
