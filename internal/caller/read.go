package caller

import (
	"encoding/binary"
	"fmt"
	"math"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// source reads the socket of a connection. Read is called only when all complete frames in the buffer have
// been handled, so it first flushes the replies that they caused.
type source struct{ c *conn }

func (s *source) Read(p []byte) (int, error) {
	s.c.batch.Flush()
	n, err := s.c.reader.Read(p)
	s.c.markRead()
	return n, err
}

// routineRead reads frames until the connection ends.
func (c *conn) routineRead() error {
	for {
		f, err := c.fr.ReadFrame()
		if err != nil {
			return err
		}
		if c.block != nil {
			if _, ok := f.(*http2.ContinuationFrame); !ok {
				return fmt.Errorf("expected CONTINUATION, got %v", f.Header())
			}
		}
		if err := c.take(f); err != nil {
			return err
		}
	}
}

func (c *conn) take(f http2.Frame) error {
	switch f := f.(type) {
	case *http2.DataFrame:
		return c.onData(f)
	case *http2.HeadersFrame:
		return c.onBlock(f.StreamID, f.HeaderBlockFragment(), f.HeadersEnded(), f.StreamEnded())
	case *http2.ContinuationFrame:
		return c.onBlock(f.StreamID, f.HeaderBlockFragment(), f.HeadersEnded(), false)
	case *http2.RSTStreamFrame:
		c.finish(f.StreamID, c.remove(f.StreamID), resetStatus(f.ErrCode))
	case *http2.SettingsFrame:
		return c.onSettings(f)
	case *http2.PingFrame:
		if !f.IsAck() {
			c.control(append(appendFrame(nil, 8, http2.FramePing, http2.FlagPingAck, 0), f.Data[:]...))
		}
	case *http2.WindowUpdateFrame:
		if f.StreamID == 0 {
			c.mu.Lock()
			c.mu.window += int64(f.Increment)
			c.mu.Unlock()
		}
	case *http2.GoAwayFrame:
		return c.onGoAway(f)
	}
	return nil
}

func (c *conn) onSettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	c.mu.Lock()
	if v, ok := f.Value(http2.SettingInitialWindowSize); ok {
		c.mu.streamWindow = int64(v)
	}
	if _, ok := f.Value(http2.SettingHeaderTableSize); ok {
		c.mu.resizeTable = true
	}
	v, ok := f.Value(http2.SettingMaxConcurrentStreams)
	switch {
	case ok:
		c.mu.streams = v
	case !c.mu.greeted:
		c.mu.streams = 1<<32 - 1
	}
	first := !c.mu.greeted && c.mu.err == nil
	c.mu.greeted = true
	if first {
		c.change(c, true)
	}
	c.mu.out = appendFrame(c.mu.out, 0, http2.FrameSettings, http2.FlagSettingsAck, 0) // before the next header block
	c.mu.Unlock()
	c.flush()
	return nil
}

// notSent is the error of calls that the server has not processed. The official client retries a write that fails with
// this text.
var notSent = status.New(codes.Unavailable, "there is no connection available")

// onGoAway ends the calls that the server will not process. The connection ends when the other calls have ended.
func (c *conn) onGoAway(f *http2.GoAwayFrame) error {
	var dropped []*call
	c.mu.Lock()
	c.drainLocked()
	for id, one := range c.mu.calls {
		if id > f.LastStreamID {
			dropped = append(dropped, one)
			delete(c.mu.calls, id)
		}
	}
	left := len(c.mu.calls)
	c.mu.Unlock()
	c.flush() // Set.Flush does not see the connection any more
	for _, one := range dropped {
		one.answer.Answered(&c.batch, nil, notSent)
	}
	if left == 0 {
		return errDrained
	}
	return nil
}

func resetStatus(code http2.ErrCode) *status.Status {
	switch code {
	case http2.ErrCodeRefusedStream:
		return notSent
	case http2.ErrCodeCancel:
		return status.New(codes.Canceled, "stream terminated by RST_STREAM with error code: CANCEL")
	}
	return status.Newf(codes.Internal, "stream terminated by RST_STREAM with error code: %v", code)
}

func (c *conn) get(id uint32) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.calls[id]
}

func (c *conn) remove(id uint32) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.mu.calls[id]
	delete(c.mu.calls, id)
	return one
}

// finish passes the answer of a removed call to its Answerer. st, if set, replaces the answer.
func (c *conn) finish(id uint32, one *call, st *status.Status) {
	if one == nil {
		return
	}
	if st == nil {
		st = one.reply.status()
	}
	if st == nil && (one.have < 5 || len(one.message) != one.size) {
		st = status.New(codes.Internal, "the answer is not complete")
	}
	if st == nil && one.prefix[0] != 0 {
		st = status.New(codes.Internal, "the answer is compressed")
	}
	if st != nil {
		one.message = nil
	}
	one.answer.Answered(&c.batch, one.message, st)
	c.closeIfDrained()
}

// closeIfDrained closes a draining connection after its last call.
func (c *conn) closeIfDrained() {
	c.mu.Lock()
	over := c.mu.draining && len(c.mu.calls) == 0
	c.mu.Unlock()
	if over {
		c.fail(errDrained)
	}
}

// onData handles a piece of an answer.
func (c *conn) onData(f *http2.DataFrame) error {
	if c.credit += int(f.Length); c.credit >= creditAt {
		c.control(appendWindow(nil, 0, c.credit))
		c.credit = 0
	}
	one, data := c.get(f.StreamID), f.Data()
	if one == nil {
		return nil
	}
	if code := one.reply.http; code != "" && code != "200" { // the error page of a load balancer
		if f.StreamEnded() {
			c.finish(f.StreamID, c.remove(f.StreamID), nil)
		}
		return nil
	}
	if one.have < 5 {
		n := copy(one.prefix[one.have:], data)
		one.have += n
		data = data[n:]
		if one.have == 5 && !c.begin(f.StreamID, one) {
			return nil
		}
	}
	if len(one.message)+len(data) > one.size {
		return fmt.Errorf("stream %d has more than one answer", f.StreamID)
	}
	had := len(one.message)
	one.add(data)
	switch {
	case f.StreamEnded():
		c.finish(f.StreamID, c.remove(f.StreamID), status.New(codes.Internal, "the answer has no status"))
	case len(one.message)/confirmAt > had/confirmAt && !one.answer.ReserveReply(one.size):
		c.cancel(f.StreamID)
	}
	return nil
}

// add appends a piece of the message. The buffer grows in a few steps, and the last one has the exact size. With the small
// steps of append, a large message would be copied four times while the other calls of the connection wait.
func (one *call) add(data []byte) {
	const growth = 8
	if need := len(one.message) + len(data); need > cap(one.message) {
		room := one.size
		for room/growth >= need {
			room /= growth
		}
		one.message = append(make([]byte, 0, room), one.message...)
	}
	one.message = append(one.message, data...)
}

// begin prepares to receive a message once its length prefix is read. If the message exceeds the stream's window and
// the Answerer has no room, begin cancels the call and returns false. The buffer grows as data arrives, because the
// announced size is not trusted.
func (c *conn) begin(id uint32, one *call) bool {
	one.size = int(min(uint(binary.BigEndian.Uint32(one.prefix[1:])), math.MaxInt-5)) // an int may have 32 bits
	one.message = make([]byte, 0, min(one.size, defaultWindow))
	more := one.size + 5 - defaultWindow
	switch {
	case more <= 0:
	case one.answer.ReserveReply(one.size):
		c.control(appendWindow(nil, id, min(more, mostWindow-defaultWindow)))
	default:
		c.cancel(id)
		return false
	}
	return true
}

// cancel ends a call without an answer.
func (c *conn) cancel(id uint32) {
	c.remove(id)
	c.control(binary.BigEndian.AppendUint32(appendFrame(nil, 4, http2.FrameRSTStream, 0, id), uint32(http2.ErrCodeCancel)))
	c.closeIfDrained()
}

// onBlock handles a header block, or a piece of one.
func (c *conn) onBlock(id uint32, fragment []byte, whole, end bool) error {
	one := c.get(id)
	if one != nil && end {
		one.reply.last = true
	}
	if !whole {
		if c.block = append(c.block, fragment...); len(c.block) > 16*maxFrame {
			return fmt.Errorf("the headers of stream %d are too long", id)
		}
		return nil
	}
	block := fragment
	if c.block != nil {
		block = append(c.block, fragment...)
		c.block = nil
	}
	switch string(block) {
	case plainHeaders:
	case plainTrailers:
		if one != nil {
			one.reply.code = "0"
		}
	default:
		c.fields = reply{}
		if _, err := c.dec.Write(block); err != nil {
			return err
		}
		if err := c.dec.Close(); err != nil {
			return err
		}
		if one != nil {
			one.reply.merge(&c.fields)
		}
	}
	if one != nil && one.reply.last {
		c.finish(id, c.remove(id), nil)
	}
	return nil
}
