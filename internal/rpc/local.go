package rpc

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// local replaces the socket of a Conn for one call from inside the process. No frames are written.
// The send windows stay at zero, so replies remain in the call's queue until LocalCall.Recv reads
// them. Conn.mu guards the fields failure and complete.
type local struct {
	remote, at net.Addr
	moved      sync.Cond      // on Conn.mu: data was added or read, or the call has ended
	failure    *status.Status // the status of a failed call
	complete   bool           // the handler has ended the call, and all its replies were read
	request    *Call          // the HTTP/2 request for which the call is made; nil for HTTP/1.1
}

// callKey is the key of the Call in the context of an HTTP/2 request.
type callKey struct{}

// serverKey is the key of the Server in the context of a request.
type serverKey struct{}

// LocalCall is a call of a server's method from inside the process. One goroutine may call Send
// and another Recv. The goroutine that has called Local must call Close.
type LocalCall struct {
	c    *Conn
	call *Call
	stop func() bool // stops watching the request's context

	sent []byte // the request of an inline method, until CloseSend
	has  bool

	converting int64 // see Converting; the mutex of the request's connection guards it
}

// errNoServer means that a request was not received by a Server.
var errNoServer = errors.New("rpc: the request is not served by an rpc.Server")

// Local begins a call of a method of the server that has received r, for r's client. The
// handler sees the client's address, TLS state and metadata. The call ends with r's context,
// and has its deadline. r must be a request that Options.Web is handling. Values of "-bin"
// metadata are base64, as on the wire. The error is a status, the same as for a call over the
// network.
func Local(r *http.Request, path string, metadata []Field) (*LocalCall, error) {
	ctx := r.Context()
	s, ok := ctx.Value(serverKey{}).(*Server)
	if !ok {
		return nil, errNoServer
	}
	m := s.byPath[path]
	if m == nil {
		return nil, s.unknown(path).Err()
	}
	c := &Conn{s: s, tls: r.TLS, local: &local{remote: address(r.RemoteAddr), at: address("local")}}
	if a, ok := ctx.Value(http.LocalAddrContextKey).(net.Addr); ok {
		c.local.at = a
	}
	c.local.request, _ = ctx.Value(callKey{}).(*Call)
	c.room.L, c.writer.L, c.local.moved.L = &c.mu, &c.mu, &c.mu
	c.mu.calls = map[uint32]*Call{}
	c.mu.counters = newCounters(len(s.methods))
	if s.opt.NewState != nil {
		c.state = s.opt.NewState(c)
	}
	h := &headers{method: http.MethodPost, path: path, authority: r.Host, contentType: plainContentType, contentLength: -1}
	for _, f := range metadata {
		h.fields = append(h.fields, hpack.HeaderField{Name: f.Name, Value: f.Value})
	}
	call := &Call{conn: c, id: 1, m: m, h: h, kept: true, began: s.now(), started: s.now()}
	if t, ok := ctx.Deadline(); ok {
		call.deadline = max(int64(t.Sub(s.epoch)), 1)
	}
	s.mu.Lock()
	if s.mu.closed {
		s.mu.Unlock()
		return nil, status.Error(codes.Unavailable, ErrServerClosed.Error())
	}
	s.mu.locals[c] = true
	s.mu.Unlock()
	c.mu.Lock()
	c.mu.calls[call.id] = call
	c.mu.counters.of(m).Started++
	c.scheduleLocked(call)
	c.mu.Unlock()
	if m.Stream != nil {
		c.startStream(call)
	}
	l := &LocalCall{c: c, call: call}
	l.stop = context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return // the engine ends the call at its deadline
		}
		c.mu.Lock()
		c.loseLocked(call)
		c.mu.Unlock()
	})
	return l, nil
}

// address is the address of a client in the form of net/http.
type address string

// Network implements net.Addr.
func (a address) Network() string { return "tcp" }

// String implements net.Addr.
func (a address) String() string { return string(a) }

// convertingFactor is how many times PartialBytes the requests of one HTTP/2 connection may have before their conversion. They
// are larger than messages, and no grants make them arrive one after the other.
const convertingFactor = 4

// Converting counts n more bytes of the HTTP request, which the caller keeps until it has a whole message for Send. If the calls
// of an HTTP/2 connection keep too many bytes together, it returns the status ResourceExhausted. A single call never does.
func (l *LocalCall) Converting(n int) error {
	request := l.c.local.request
	if request == nil { // HTTP/1.1 has one request on a connection
		return nil
	}
	c := request.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	others, limit := c.mu.in.converting-l.converting, convertingFactor*int64(c.s.limits.PartialBytes)
	if others > 0 && c.mu.in.converting+int64(n) > limit {
		c.mu.in.converting, l.converting = others, 0 // at once, so that the other calls can complete
		return status.Errorf(codes.ResourceExhausted, "the incomplete requests of the connection have more than %d bytes", limit)
	}
	c.mu.in.converting += int64(n)
	l.converting += int64(n)
	return nil
}

// converted ends the count of Converting.
func (l *LocalCall) converted() {
	if request := l.c.local.request; request != nil {
		request.conn.mu.Lock()
		request.conn.mu.in.converting -= l.converting
		l.converting = 0
		request.conn.mu.Unlock()
	}
}

// Send passes a request message to the method, which takes ownership of it. Send blocks until a
// stream handler has received the previous message. io.EOF means that the call has ended or
// that a message was refused; Recv returns the reason.
func (l *LocalCall) Send(m []byte) error {
	defer l.converted()
	c, call := l.c, l.call
	if limit := c.s.limits.MaxMessage; len(m) > limit {
		l.FailSend(tooLarge(uint32(len(m)), limit))
		return io.EOF
	}
	if call.m.Inline != nil {
		if l.has {
			call.Fail(codes.Internal, "cardinality violation: received multiple request messages for non-client-streaming RPC")
			return io.EOF
		}
		l.sent, l.has = m, true
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(call.inbox) > 0 && !call.answered && !call.closed {
		c.local.moved.Wait()
	}
	if call.answered || call.closed || call.inboxEnd != nil {
		return io.EOF
	}
	call.received = true
	call.recvHeld += int64(len(m))
	call.inbox = append(call.inbox, inMessage{data: m, bytes: int64(len(m))})
	call.recvable.Signal()
	return nil
}

// FailSend ends the request with an error. A stream handler receives the earlier messages before that error. If
// there are none, the call fails at once.
func (l *LocalCall) FailSend(st *status.Status) { l.c.refuseMessage(l.call, st) }

// CloseSend ends the request. An inline method runs now, on the caller's goroutine.
func (l *LocalCall) CloseSend() {
	c, call := l.c, l.call
	if call.m.Stream != nil {
		c.mu.Lock()
		call.inboxEnd = cmp.Or(call.inboxEnd, io.EOF)
		call.recvable.Signal()
		c.mu.Unlock()
		return
	}
	if !l.has {
		call.Fail(codes.Internal, "cardinality violation: received no request message from non-client-streaming RPC")
		return
	}
	size := len(l.sent)
	call.payload, l.sent = l.sent, nil
	if l.runInline() && c.s.opt.OnBurstHandled != nil {
		c.s.opt.OnBurstHandled()
	}
	c.mu.Lock()
	st := c.mu.counters.of(call.m)
	st.ReceivedMsgs++
	st.ReceivedBytes += uint64(size)
	c.mu.Unlock()
	if !call.whole {
		call.payload = nil
	}
}

// runInline runs an inline method. If the request came over HTTP/2, it waits for its turn on that
// connection (see takeTurn). It returns false if the call has already ended.
func (l *LocalCall) runInline() bool {
	c, call := l.c, l.call
	if request := c.local.request; request != nil {
		request.takeTurn(call.Context())
		defer func() {
			c.mu.Lock()
			reply := call.queued
			c.mu.Unlock()
			request.endTurn(reply)
		}()
	}
	call.started = c.s.now()
	if !call.admit() {
		return false
	}
	call.m.Inline(call)
	return true
}

// Recv returns the next reply message, which the caller owns. After the last message it returns
// io.EOF, or the status of a failed call. It calls admit with the size of each message before
// it allocates memory. admit may block, and its error ends the call.
func (l *LocalCall) Recv(admit func(size int) error) ([]byte, error) {
	var prefix [5]byte
	if err := l.read(prefix[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(prefix[1:])
	if err := admit(int(n)); err != nil {
		l.Cancel()
		return nil, err
	}
	m := make([]byte, n)
	if err := l.read(m); err != nil {
		if errors.Is(err, io.EOF) {
			err = status.Error(codes.Internal, "unexpected EOF")
		}
		return nil, err
	}
	return m, nil
}

// read fills b from the call's queue.
func (l *LocalCall) read(b []byte) error {
	c, call := l.c, l.call
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(b) > 0 {
		for call.queued == 0 && !call.ended && !call.closed {
			c.local.moved.Wait()
		}
		if call.queued == 0 {
			return l.endLocked()
		}
		head := call.queue[0][call.queueOff:]
		n := copy(b, head)
		b = b[n:]
		call.queueOff += n
		c.drainedLocked(call, n)
		if n == len(head) {
			call.sentPieceLocked()
		}
		if call.queued == 0 && call.ended {
			c.endedLocked(call, false)
		}
		if call.sendable != nil {
			call.sendable.Signal()
			call.tellRoomLocked()
		}
	}
	return nil
}

// endLocked returns the result of a call that has ended.
func (l *LocalCall) endLocked() error {
	switch {
	case l.c.local.failure != nil:
		return l.c.local.failure.Err()
	case !l.c.local.complete: // a cancellation drops replies, even if the handler has succeeded
		return l.call.endErrLocked()
	}
	return io.EOF
}

// Cancel ends the call, so that Send and Recv return. Any goroutine may call it.
func (l *LocalCall) Cancel() {
	l.c.mu.Lock()
	l.c.loseLocked(l.call)
	l.c.mu.Unlock()
}

// Close ends the call and frees its resources. The handler of a stream may run for a moment
// longer; Server.Close waits for it.
func (l *LocalCall) Close() {
	l.stop()
	l.converted()
	c, s := l.c, l.c.s
	c.mu.Lock()
	c.loseLocked(l.call)
	c.stopTimerLocked()
	c.mu.Unlock()
	s.mu.Lock()
	s.mu.done.add(c.takeCounters())
	delete(s.mu.locals, c)
	s.mu.Unlock()
}
