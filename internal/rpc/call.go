package rpc

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Call is one RPC. InlineHandler describes what a handler may do with it, and until when. A kept Call remains
// valid indefinitely, because it is never reused. After it has ended (answered, expired, cancelled or
// disconnected), Reply and Fail do nothing.
type Call struct {
	conn     *Conn
	id       uint32
	m        *method // nil for a web request
	h        *headers
	own      *headers // storage for h if the header block is not cacheable; nil until it is needed
	deadline int64    // on the clock of Server.now; 0 for none
	began    int64    // when the engine began to process the input that has this call
	started  int64    // when its inline handler started

	// Only the connection's goroutine writes the following fields, except for userData, which the handler writes
	// under conn.mu. After Keep, other goroutines may read kept and userData; after KeepPayload, also whole and
	// payload.
	asm      assembler
	payload  []byte
	kept     bool
	whole    bool // KeepPayload was called
	begun    bool // its inline handler ran, or is queued
	inFrame  bool // payload is in the buffer of the frame
	userData any
	body     int64 // bytes of DATA so far, to check content-length
	owed     int64 // bytes to credit when the inline handler has run

	askedForGrant bool // grants.waiting may refer to it, also after its end

	// conn.mu guards all fields from here on.
	answered    bool // its outcome is decided: a reply, a failure, the deadline, a reset or a disconnect
	closed      bool // removed from conn.calls
	remoteEnded bool
	headersSent bool
	ended       bool // endBlock follows the queue
	lingers     bool // everything is sent, but the client has not closed its half (web only)
	held        bool // it waits in conn.held
	delayed     bool // it counts in conn.delayed
	code        codes.Code

	queue      [][]byte // DATA that waits for the client's windows
	queueOff   int
	queued     int
	drainedAt  int64 // when bytes last left the queue of a stream
	endBlock   []byte
	sendWindow int64
	bulk       bool
	inRing     bool
	heapIndex  int // index in conn.deadlines, from 1; 0 for none

	recvWindow int64
	lent       int64 // see lendWindowLocked
	recvHeld   int64 // bytes received and not yet handled
	early      int64
	granted    int64
	wants      int64

	inbox    []inMessage // of streams and web requests
	inboxEnd error       // the result of Recv after the last message

	oneReply     bool // a web request that is not a stream: its queue counts as a reply
	promised     int  // bytes reserved for its reply
	waitsForRoom bool
	large        bool // it is in largeLane; this does not change while it has a queue or a reservation
	recvable     *sync.Cond
	sendable     *sync.Cond
	waits        []roomWait
	stopped      bool // by StopRecv
	received     bool // a message of the stream has entered inbox

	ctx    context.Context
	cancel context.CancelCauseFunc
	stop   context.CancelFunc
}

// Keep allows the call to be answered later, on any goroutine. The handler must call it before
// another goroutine gets the Call. It returns the Call.
func (call *Call) Keep() *Call {
	if !call.kept { // write it only once: other goroutines may read it after the first Keep
		call.kept = true
	}
	return call
}

// KeepPayload is like Keep, and also keeps Payload valid after the handler returns. It may be called more
// than once.
func (call *Call) KeepPayload() *Call {
	if call.whole {
		return call
	}
	if call.inFrame {
		call.payload, call.inFrame = slices.Clone(call.payload), false
	}
	call.whole = true
	return call.Keep()
}

// MarkDelayed makes a kept call count in Conn.Delayed until it ends. With that count, a handler can limit the slow work
// that one connection starts.
func (call *Call) MarkDelayed() {
	call.conn.mu.Lock()
	defer call.conn.mu.Unlock()
	if !call.closed && !call.delayed {
		call.delayed = true
		call.conn.delayed.Add(1)
	}
}

// Delayed returns the number of open calls for which MarkDelayed was called. It takes no lock.
func (c *Conn) Delayed() int { return int(c.delayed.Load()) }

// SetUserData stores a value with the call. It must not run concurrently with UserData.
func (call *Call) SetUserData(mark any) {
	call.conn.mu.Lock() // the call may end at any time
	call.userData = mark
	call.conn.mu.Unlock()
}

// UserData returns the value of SetUserData, nil for none.
func (call *Call) UserData() any { return call.userData }

// SetHeaderCache stores a value with the header block of the call. All calls of the connection
// with the same block, and so the same metadata, share it. It does nothing if the connection
// does not cache the block: it caches few blocks, and none that changes HPACK's table.
func (call *Call) SetHeaderCache(memo any) {
	if call.h.userCache != nil {
		call.h.userCache.Store(&memo)
	}
}

// HeaderCache returns the value of the last SetHeaderCache, nil for none.
func (call *Call) HeaderCache() any {
	if call.h.userCache == nil {
		return nil
	}
	if memo := call.h.userCache.Load(); memo != nil {
		return *memo
	}
	return nil
}

// StartTime returns when the call's inline handler started, on the clock of Now. It costs
// nothing, because the engine has read the clock anyway.
func (call *Call) StartTime() time.Duration { return time.Duration(call.started) }

// Now returns the time since the server was created.
func (call *Call) Now() time.Duration { return time.Duration(call.conn.s.now()) }

// Shard returns a number that all calls of a connection share. Use it to distribute counters
// over shards.
func (call *Call) Shard() uint32 { return call.conn.shard }

// Finished reports whether the call has ended, so that it needs no answer.
func (call *Call) Finished() bool {
	call.conn.mu.Lock()
	defer call.conn.mu.Unlock()
	return call.answered || call.closed || call.expiredLocked()
}

// expiredLocked reports whether the deadline has passed.
func (call *Call) expiredLocked() bool {
	return call.deadline != 0 && call.conn.s.now() >= call.deadline
}

// Payload returns the request message. It is valid until the handler returns; see KeepPayload.
func (call *Call) Payload() []byte { return call.payload }

// RetainedBytes estimates the memory of the call while it is kept with its payload: its
// message, its own metadata, and the Call itself.
func (call *Call) RetainedBytes() int {
	const itself = 1 << 10
	return itself + len(call.payload) + 2*call.headerBytes() // the strings and their headers
}

// Path returns the path of the method.
func (call *Call) Path() string { return call.h.path }

// Conn returns the connection of the call.
func (call *Call) Conn() *Conn { return call.conn }

// Metadata returns the first value of a request header. Keys are lower case; values of "-bin"
// keys are decoded. The string remains valid. If the client sends a field by its index in
// HPACK's table, each call gets the same string, so comparing two of them costs a pointer
// comparison.
func (call *Call) Metadata(key string) (string, bool) { return call.h.get(key) }

// EachMetadata calls f with every request header in order, undecoded, until f returns false.
func (call *Call) EachMetadata(f func(key, value string) bool) {
	for _, h := range call.h.fields {
		if !f(h.Name, h.Value) {
			return
		}
	}
}

// Deadline returns when the engine answers the call with DeadlineExceeded.
func (call *Call) Deadline() (time.Time, bool) {
	if call.deadline == 0 {
		return time.Time{}, false
	}
	return call.conn.s.epoch.Add(time.Duration(call.deadline)), true
}

// Context returns a context that ends with the call. It is created on first use. An inline
// handler may use it only if the call is kept.
func (call *Call) Context() context.Context {
	call.conn.mu.Lock()
	defer call.conn.mu.Unlock()
	if call.ctx == nil {
		ctx, cancel := context.WithCancelCause(context.Background())
		call.cancel = cancel
		if d, ok := call.Deadline(); ok {
			ctx, call.stop = context.WithDeadline(ctx, d)
		}
		call.ctx = ctx
		if call.answered {
			call.endContextLocked()
		}
	}
	return call.ctx
}

func (call *Call) endContextLocked() {
	if call.cancel == nil {
		return
	}
	call.cancel(context.Canceled)
	if call.stop != nil {
		call.stop()
	}
}

// Reply answers the call with m and status OK. It appends to the connection's output buffer and never blocks.
// The reply is sent by Flush or Batch.Flush, or when the connection has handled all input read so far. m is
// not kept. Reply does nothing if the call has ended.
func (call *Call) Reply(m Message) { call.reply(m, nil) }

func (call *Call) reply(m Message, b *Batch) {
	n := m.SizeVT()
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.answered || c.mu.dead {
		return
	}
	if b != nil {
		b.addLocked(c)
	}
	call.answered = true
	call.countLocked(n)
	if n+5 <= maxFrame && int64(n+5) <= call.sendWindow && int64(n+5) <= c.mu.out.window {
		if !call.replyNowLocked(m, n) {
			call.failLocked(status.New(codes.Internal, "grpc: error while marshaling"), nil)
		}
		return
	}
	// A large message is marshalled outside the lock. No other goroutine can answer the call
	// any more.
	c.mu.Unlock()
	buf := messageBuffer(n)
	k, err := m.MarshalToSizedBufferVT(buf[5:])
	c.mu.Lock()
	if call.closed {
		return
	}
	if err != nil || k != n {
		call.failLocked(status.New(codes.Internal, "grpc: error while marshaling"), nil)
		return
	}
	call.sendHeadersLocked(nil)
	c.chooseLaneLocked(call, n)
	c.queueLocked(call, buf)
	call.code = codes.OK
	c.endLocked(call, []byte(okTrailers))
}

// replyNowLocked writes headers, one DATA frame and trailers directly into the output buffer.
// It returns false if the message could not be marshalled; then nothing was written.
func (call *Call) replyNowLocked(m Message, n int) bool {
	c := call.conn
	o := &c.mu.out
	if o.shrinkTable || call.h.contentType != plainContentType || call.headersSent {
		start := len(o.out)
		shrink, sent := o.shrinkTable, call.headersSent
		call.sendHeadersLocked(nil)
		if !call.appendMessageLocked(m, n) {
			o.out, o.shrinkTable, call.headersSent = o.out[:start], shrink, sent
			return false
		}
	} else {
		start := len(o.out)
		o.out = appendFrameHeader(o.out, len(replyHeaders), http2.FrameHeaders, http2.FlagHeadersEndHeaders, call.id)
		o.out = append(o.out, replyHeaders...)
		if !call.appendMessageLocked(m, n) {
			o.out = o.out[:start]
			return false
		}
		call.headersSent = true
		o.framedLocked()
	}
	o.out = appendFrameHeader(o.out, len(okTrailers), http2.FrameHeaders, http2.FlagHeadersEndHeaders|http2.FlagHeadersEndStream, call.id)
	o.out = append(o.out, okTrailers...)
	o.sentLocked(n + 5)
	o.framedLocked()
	call.sendWindow -= int64(n + 5)
	if !call.remoteEnded {
		c.resetFrameLocked(call.id, http2.ErrCodeNo)
	}
	call.code = codes.OK
	c.closeLocked(call)
	return true
}

func (call *Call) appendMessageLocked(m Message, n int) bool {
	o := &call.conn.mu.out
	b := slices.Grow(o.out, 9+5+n)
	b = appendFrameHeader(b, 5+n, http2.FrameData, 0, call.id)
	b = append(b, 0, byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
	end := len(b) + n
	k, err := m.MarshalToSizedBufferVT(b[len(b):end])
	if err != nil || k != n {
		return false
	}
	o.out = b[:end]
	return true
}

const plainContentType = "application/grpc"

// sendHeadersLocked writes the reply's header block, once.
func (call *Call) sendHeadersLocked(extra []Field) {
	if call.headersSent {
		return
	}
	call.headersSent = true
	call.conn.headersLocked(call.id, appendFields(call.headerBlock(), extra), false)
}

// headerBlock begins a reply's header block. The content type is that of the request.
func (call *Call) headerBlock() []byte {
	if call.h.contentType == plainContentType {
		return []byte(replyHeaders)
	}
	return appendIndexedField([]byte{hpackStatus200}, staticContentTyp, call.h.contentType)
}

// Fail answers the call with an error. Like Reply, it never blocks, does not send, and does
// nothing if the call has ended.
func (call *Call) Fail(code codes.Code, msg string) { call.FailStatus(status.New(code, msg)) }

// FailStatus does the same as Fail with a complete status, including details, and trailing
// metadata.
func (call *Call) FailStatus(st *status.Status, trailer ...Field) {
	call.fail(st, trailer, nil)
}

func (call *Call) fail(st *status.Status, trailer []Field, b *Batch) {
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.answered || c.mu.dead {
		return
	}
	if b != nil {
		b.addLocked(c)
	}
	call.answered = true
	call.failLocked(st, trailer)
}

// failLocked ends a call with a status: in one HEADERS frame if nothing was sent before,
// otherwise in trailers after the queue.
func (call *Call) failLocked(st *status.Status, trailer []Field) {
	call.code = st.Code()
	if l := call.conn.local; l != nil {
		l.failure = st
	}
	var block []byte
	if !call.headersSent {
		call.headersSent = true
		block = call.headerBlock()
	}
	call.conn.endLocked(call, appendFields(appendStatus(block, st), trailer))
}

// Flush tries once to send the output of the call's connection. It never blocks; the
// connection's writer sends the rest. Inline handlers need not call it.
func (call *Call) Flush() { call.conn.flush() }

func (c *Conn) flush() {
	c.mu.Lock()
	c.flushLocked()
	c.mu.Unlock()
}

func (call *Call) countLocked(n int) {
	if call.m != nil {
		st := call.conn.mu.counters.of(call.m)
		st.SentMsgs++
		st.SentBytes += uint64(n)
	}
}

// resetLocked ends a call with RST_STREAM, whether or not it was answered.
func (c *Conn) resetLocked(call *Call, code http2.ErrCode, why codes.Code) {
	if call.closed {
		return
	}
	if !call.answered {
		call.answered = true
		call.code = why
	}
	c.resetFrameLocked(call.id, code)
	c.closeLocked(call)
}

// loseLocked ends a call that the client has reset or whose connection is lost.
func (c *Conn) loseLocked(call *Call) {
	if !call.answered {
		call.answered = true
		call.code = codes.Canceled
	}
	c.closeLocked(call)
}

// expireLocked ends a call after its deadline.
func (c *Conn) expireLocked(call *Call) {
	switch {
	case call.lingers:
		c.resetFrameLocked(call.id, http2.ErrCodeNo)
		c.closeLocked(call)
	case call.answered || call.headersSent:
		if l := c.local; l != nil && l.failure == nil { // the reset drops messages, even if the handler has succeeded
			l.failure = status.New(codes.DeadlineExceeded, "context deadline exceeded")
		}
		c.resetLocked(call, http2.ErrCodeCancel, codes.DeadlineExceeded)
	default:
		call.answered = true
		call.failLocked(status.New(codes.DeadlineExceeded, "context deadline exceeded"), nil)
	}
}

// closeLocked removes a call from the connection and wakes all goroutines that wait for it.
// Nothing more is sent or received for it.
func (c *Conn) closeLocked(call *Call) {
	if call.closed {
		return
	}
	call.closed = true
	delete(c.mu.calls, call.id)
	c.mu.headers -= call.headerBytes()
	if call.delayed {
		c.delayed.Add(-1)
	}
	if call.heapIndex > 0 {
		c.mu.deadlines.remove(call)
	}
	if call.queued > 0 {
		c.dropQueueLocked(call)
	}
	if call.inRing {
		c.mu.out.leaveRingsLocked()
	}
	if call.early > 0 {
		c.mu.in.partial -= call.early
		call.early = 0
	}
	if call.held {
		c.abandonLocked(call)
	}
	c.ungrantLocked(call)
	c.mu.in.lent -= call.lent
	if len(c.mu.rooms[mainLane].waiting)+len(c.mu.rooms[writeLane].waiting)+len(c.mu.rooms[largeLane].waiting) > 0 || call.promised > 0 {
		c.leaveRoomsLocked(call)
	}
	for _, m := range call.inbox {
		c.creditLocked(m.bytes)
	}
	call.inbox = nil
	if call.m != nil {
		if call.userData != nil && c.s.opt.Ended != nil {
			c.s.opt.Ended(call.h.path, call.userData, call.code)
		}
		st := c.mu.counters.of(call.m)
		st.Handled[call.code%codes.Code(numCodes)]++
		if slow := c.s.opt.SlowAfter; c.s.opt.Latency || slow > 0 {
			took := time.Duration(c.s.now() - call.began)
			if c.s.opt.Latency {
				st.Took.observe(took)
			}
			if slow > 0 && took >= slow && call.m.Inline != nil {
				c.s.opt.Slow(call.h.path, c.RemoteAddr(), took, call.code)
			}
		}
		if c.s.opt.Trace != nil {
			c.s.opt.Trace(call.toTrace())
		}
	}
	call.endContextLocked()
	if call.recvable != nil {
		call.recvable.Broadcast()
		call.sendable.Broadcast()
		c.room.Broadcast() // the handler may also wait for room
	}
	call.tellRoomLocked()
	if c.local != nil {
		c.local.moved.Broadcast()
		return
	}
	c.kickForHeldLocked()
	if len(c.mu.calls) == 0 {
		c.emptyLocked()
	}
}

// Batch answers calls of many connections from one goroutine, and sends the replies of each
// connection together. Only one goroutine may use it. The zero value is ready, and a Batch may
// be used again after Flush.
type Batch struct{ conns []*Conn }

// Reply does the same as Call.Reply.
func (b *Batch) Reply(c *Call, m Message) { c.reply(m, b) }

// Fail does the same as Call.Fail.
func (b *Batch) Fail(c *Call, code codes.Code, msg string) { c.fail(status.New(code, msg), nil, b) }

// FailStatus does the same as Call.FailStatus.
func (b *Batch) FailStatus(c *Call, st *status.Status, trailer ...Field) { c.fail(st, trailer, b) }

// Add adds the connection of a call that was answered directly.
func (b *Batch) Add(c *Call) {
	c.conn.mu.Lock()
	b.addLocked(c.conn)
	c.conn.mu.Unlock()
}

// addLocked adds a connection once. If two batches share a connection, both may flush it, which
// is harmless.
func (b *Batch) addLocked(c *Conn) {
	if c.mu.batch != b {
		c.mu.batch = b
		b.conns = append(b.conns, c)
	}
}

// Flush tries once to send on each connection; it never blocks.
func (b *Batch) Flush() {
	for i, c := range b.conns {
		c.mu.Lock()
		if c.mu.batch == b {
			c.mu.batch = nil
		}
		c.flushLocked()
		c.mu.Unlock()
		b.conns[i] = nil
	}
	b.conns = b.conns[:0]
}
