package rpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
)

// errDead means that dieLocked has ended the connection; Conn.mu.err has the reason.
var errDead = errors.New("rpc: connection closed")

// greeting returns the first frames of the server: its SETTINGS, and a larger window.
func (l *Limits) greeting() []byte {
	settings := []http2.Setting{
		{ID: http2.SettingInitialWindowSize, Val: uint32(l.StreamWindow)},
		{ID: http2.SettingMaxHeaderListSize, Val: uint32(l.HeaderListBytes)},
	}
	if l.MaxStreams != math.MaxUint32 {
		settings = append(settings, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: l.MaxStreams})
	}
	b := appendSettings(nil, settings...)
	if extra := int64(l.ConnWindow - defaultWindow); extra > 0 {
		b = appendWindowUpdate(b, 0, extra)
	}
	return b
}

// readFrames reads the client's preface, and then frames until the end of the connection. It
// answers protocol errors with GOAWAY.
func (c *Conn) readFrames() error {
	var preface [len(http2.ClientPreface)]byte
	if _, err := io.ReadFull(c.br, preface[:]); err != nil {
		return err
	}
	if string(preface[:]) != http2.ClientPreface {
		c.reject(http2.ErrCodeProtocol, "", errPreface)
		return errPreface
	}
	for {
		f, err := c.fr.ReadFrame()
		if err == nil {
			err = c.onFrame(f)
		}
		if err == nil {
			continue
		}
		if se, ok := errors.AsType[http2.StreamError](err); ok {
			if err = c.streamError(se.StreamID, se.Code); err == nil {
				continue
			}
		}
		var ce http2.ConnectionError
		switch {
		case errors.As(err, &ce):
			c.reject(http2.ErrCode(ce), "", err)
		case errors.Is(err, http2.ErrFrameTooLarge):
			c.reject(http2.ErrCodeFrameSize, "", err)
		case errors.As(err, new(calmDown)):
			c.reject(http2.ErrCodeEnhanceYourCalm, err.Error(), err)
		}
		return err
	}
}

// calmDown ends a connection with ENHANCE_YOUR_CALM and a reason.
type calmDown string

func (e calmDown) Error() string { return string(e) }

// reject ends the connection with a GOAWAY frame, and reports the cause to Options.Refused.
func (c *Conn) reject(code http2.ErrCode, debug string, cause error) {
	c.goAway(code, debug)
	c.s.refused(c.RemoteAddr(), "", fmt.Errorf("sent GOAWAY with %v: %w", code, cause))
}

// goAway queues a GOAWAY frame with the reason why the connection ends. Conn.finish sends it.
func (c *Conn) goAway(code http2.ErrCode, debug string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.dead {
		return
	}
	last := c.maxID
	if c.mu.drainPhase == drainDone {
		last = c.mu.lastOK // RFC 9113, 6.8: the ID must not rise
	}
	c.mu.out.out = appendGoAway(c.mu.out.out, last, code, debug)
	c.mu.closing = true
	if c.mu.err == nil {
		c.mu.err = fmt.Errorf("rpc: connection ended with %v", code)
	}
}

// streamError resets a stream after a protocol error of the client.
func (c *Conn) streamError(id uint32, code http2.ErrCode) error {
	if id > c.maxID && id%2 == 1 {
		// For example after an invalid HEADERS frame: its stream ID is used up.
		c.maxID = id
	}
	if err := c.flood(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.mu.calls[id]; call != nil {
		c.resetLocked(call, code, codes.Internal)
	} else {
		c.resetFrameLocked(id, code)
	}
	return nil
}

func (c *Conn) onFrame(f http2.Frame) error {
	if !c.gotPreface {
		if sf, ok := f.(*http2.SettingsFrame); !ok || sf.IsAck() {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
	}
	switch f := f.(type) {
	case *http2.DataFrame:
		return c.onData(f)
	case *http2.HeadersFrame:
		return c.onHeaders(f)
	case *http2.ContinuationFrame:
		return c.onContinuation(f)
	case *http2.WindowUpdateFrame:
		return c.onWindowUpdate(f)
	case *http2.PingFrame:
		return c.onPing(f)
	case *http2.SettingsFrame:
		return c.onSettings(f)
	case *http2.RSTStreamFrame:
		return c.onReset(f)
	case *http2.PriorityFrame:
		if f.StreamDep == f.StreamID {
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
		}
		return c.flood()
	case *http2.PushPromiseFrame:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	return c.flood() // GOAWAY of the client, unknown types
}

// widenLocked gives all streams the client's new initial window. widest is the largest value in the
// same SETTINGS frame. widenLocked visits each open call under the lock, so it charges one control
// token per callsForAFrame calls. Growth by a quarter is free, because grpc-go adapts its windows to the link. It can
// happen fewer than 50 times on a connection.
func (c *Conn) widenLocked(window, widest int64) error {
	o, cost := &c.mu.out, len(c.mu.calls)/callsForAFrame
	if window >= o.freeWindow+o.freeWindow/4 {
		o.freeWindow, cost = window, 0
	}
	for range cost {
		if err := c.flood(); err != nil {
			return err
		}
	}
	for _, call := range c.mu.calls {
		// The window may become negative, but must not exceed the maximum.
		if call.sendWindow+widest-o.streamWindow > maxWindow {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
		call.sendWindow += window - o.streamWindow
		c.enrolLocked(call)
	}
	o.streamWindow = window
	return nil
}

// callsForAFrame is how many calls may be visited for the cost of one control frame.
const callsForAFrame = 32

func (c *Conn) onSettings(f *http2.SettingsFrame) error {
	if err := c.flood(); err != nil {
		return err
	}
	if f.IsAck() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	o := &c.mu.out
	window, widest := o.streamWindow, o.streamWindow
	err := f.ForeachSetting(func(s http2.Setting) error {
		if err := s.Valid(); err != nil {
			return err
		}
		switch s.ID {
		case http2.SettingInitialWindowSize:
			window = int64(s.Val)
			widest = max(widest, window)
		case http2.SettingHeaderTableSize:
			// This side uses no dynamic table. A client that shrinks its own expects an
			// acknowledgement in the next header block.
			if s.Val < 4096 {
				o.shrinkTable = true
			}
		}
		return nil
	})
	if err == nil && (widest > o.streamWindow || window != o.streamWindow) {
		err = c.widenLocked(window, widest)
	}
	if err != nil {
		return err
	}
	// The acknowledgement must follow the earlier output, which was sized for the old windows.
	o.out = appendFrameHeader(o.out, 0, http2.FrameSettings, http2.FlagSettingsAck, 0)
	if !c.gotPreface {
		c.gotPreface = true
		if !c.mu.kicked {
			c.nc.SetReadDeadline(time.Time{})
		}
		c.wakeAtLocked(c.s.now() + int64(c.s.limits.KeepaliveInterval))
		if c.s.limits.IdleTimeout > 0 {
			c.wakeAtLocked(c.s.now() + int64(c.s.limits.IdleTimeout))
		}
	}
	return nil
}

func (c *Conn) onWindowUpdate(f *http2.WindowUpdateFrame) error {
	if f.StreamID > c.maxID {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.floodLocked(); err != nil {
		return err
	}
	if f.StreamID == 0 {
		return c.windowLocked(int64(f.Increment))
	}
	call := c.mu.calls[f.StreamID]
	if call == nil {
		return nil
	}
	if call.sendWindow += int64(f.Increment); call.sendWindow > maxWindow {
		c.resetLocked(call, http2.ErrCodeFlowControl, codes.Internal)
		return nil
	}
	c.enrolLocked(call)
	return nil
}

func (c *Conn) onReset(f *http2.RSTStreamFrame) error {
	if f.StreamID > c.maxID {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mayReset > 0 {
		c.mayReset--
	} else if err := c.floodLocked(); err != nil { // more resets than streams
		return err
	}
	call := c.mu.calls[f.StreamID]
	if call == nil {
		return nil // it has already ended
	}
	if err := c.chargeResetLocked(call); err != nil {
		return err
	}
	c.loseLocked(call)
	return nil
}

// onData subtracts the bytes of a frame from the windows and passes them to the call.
func (c *Conn) onData(f *http2.DataFrame) error {
	data, end := f.Data(), f.StreamEnded()
	n := int64(f.Length)
	if len(data) == 0 && !end {
		if err := c.flood(); err != nil {
			return err
		}
	}
	c.mu.Lock()
	in := &c.mu.in
	if in.window -= n; in.window < 0 {
		c.mu.Unlock()
		return http2.ConnectionError(http2.ErrCodeFlowControl)
	}
	call := c.mu.calls[f.StreamID]
	if call == nil || call.remoteEnded {
		c.creditLocked(n)
		err := c.lateDataLocked(f.StreamID, call)
		c.mu.Unlock()
		return err
	}
	call.recvWindow -= n
	if call.recvWindow < 0 {
		c.creditLocked(n)
		c.mu.Unlock()
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	call.remoteEnded = end
	if pad := n - int64(len(data)); pad > 0 {
		c.creditLocked(pad)
		if !end && !call.answered { // the stream's window is granted for the bytes of messages only
			call.recvWindow += pad
			c.mu.out.ctl = appendWindowUpdate(c.mu.out.ctl, call.id, pad)
		}
	}
	room, answered := c.roomLocked(call.lane()), call.answered
	if answered {
		c.creditLocked(int64(len(data)))
		if call.lingers && end {
			c.closeLocked(call)
		}
	}
	c.mu.Unlock()

	call.body += int64(len(data))
	if want := call.h.contentLength; want >= 0 && (call.body > want || end && call.body != want) {
		if !answered {
			c.mu.Lock()
			c.creditLocked(int64(len(data)))
			c.mu.Unlock()
		}
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
	}
	switch {
	case answered:
	case call.m == nil:
		c.webData(call, data, end)
	case call.m.Inline != nil:
		c.unaryData(call, data, end, room)
	default:
		c.streamData(call, data, end)
	}
	return nil
}

// lateDataLocked handles DATA for a stream that accepts no more. call is nil if the stream is closed. The client
// may have sent the frame before it received a reset.
func (c *Conn) lateDataLocked(id uint32, call *Call) error {
	switch {
	case id > c.maxID:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case call != nil:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
	}
	in := &c.mu.in
	if in.late > 0 {
		in.late--
	} else if err := c.flood(); err != nil {
		return err
	}
	if !in.wasReset(id) {
		c.resetFrameLocked(id, http2.ErrCodeStreamClosed)
	}
	return nil
}

// blockReader collects and decodes a header block from HEADERS and CONTINUATION.
type blockReader struct {
	id        uint32
	endStream bool
	selfDep   bool
	raw       []byte // the block so far
	h         *headers
	cache     blockCache
}

func (c *Conn) onHeaders(f *http2.HeadersFrame) error {
	b := &c.block
	b.id, b.endStream = f.StreamID, f.StreamEnded()
	b.selfDep = f.HasPriority() && f.Priority.StreamDep == f.StreamID
	b.raw = b.raw[:0]
	return c.blockFragment(f.HeaderBlockFragment(), f.HeadersEnded())
}

func (c *Conn) onContinuation(f *http2.ContinuationFrame) error {
	if err := c.flood(); err != nil {
		return err
	}
	return c.blockFragment(f.HeaderBlockFragment(), f.HeadersEnded())
}

func (c *Conn) blockFragment(p []byte, end bool) error {
	b := &c.block
	if len(b.raw)+len(p) > c.s.limits.headerBlock() {
		return calmDown("header_list_too_large")
	}
	if end && len(b.raw) == 0 {
		return c.onBlock(p)
	}
	b.raw = append(b.raw, p...)
	if end {
		err := c.onBlock(b.raw)
		if cap(b.raw) > maxFrame {
			b.raw = nil
		}
		return err
	}
	return nil
}

// onBlock decodes a complete header block, then opens a call or ends the request of an open call.
// Every block must be decoded, because it may change HPACK's table.
func (c *Conn) onBlock(raw []byte) error {
	b := &c.block
	if h := b.cache.find(raw); h != nil {
		return c.onRequest(nil, h)
	}
	call := c.newCall()
	var h *headers
	if cacheable(raw) {
		h = &headers{contentLength: -1, userCache: &atomic.Pointer[any]{}, uncounted: len(raw) <= maxUncountedBytes}
	} else {
		h = call.ownHeaders()
	}
	b.h = h
	_, err := c.dec.Write(raw)
	if err == nil {
		err = c.dec.Close()
	}
	if err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	if h == call.own {
		b.cache.clear()
	} else {
		b.cache.put(raw, h)
	}
	return c.onRequest(call, h)
}

// assembler assembles a gRPC message from pieces of DATA.
type assembler struct {
	prefix [5]byte
	have   int // bytes of the prefix so far
	size   int // from the prefix
	buf    []byte
}

type feedState int

const (
	feedMore    feedState = iota // the message is not complete
	feedDone                     // the message is complete; prefix and buf are valid
	feedTooBig                   // the size in the prefix is above max
	feedBadFlag                  // the first byte is neither 0 nor 1
)

// feed adds bytes until the message is complete, and returns the rest. It allocates at most about
// twice the number of bytes received.
func (a *assembler) feed(p []byte, max int) ([]byte, feedState) {
	if a.have < 5 {
		n := copy(a.prefix[a.have:], p)
		a.have += n
		p = p[n:]
		if a.have < 5 {
			return nil, feedMore
		}
		size := binary.BigEndian.Uint32(a.prefix[1:])
		if a.prefix[0] > 1 {
			return nil, feedBadFlag
		}
		if a.size = int(size); uint64(size) > uint64(max) {
			return nil, feedTooBig
		}
	}
	n := min(len(p), a.size-len(a.buf))
	a.buf = extend(a.buf, p[:n])
	if len(a.buf) < a.size {
		return nil, feedMore
	}
	return p[n:], feedDone
}

func (a *assembler) complete() bool { return a.have == 5 && len(a.buf) == a.size }
func (a *assembler) missing() int64 { return int64(a.size - len(a.buf)) }
