package rpc

import (
	"fmt"
	"math"
	"time"
)

// Limits bounds what clients can make the engine do or hold. A zero field means its default.
type Limits struct {
	// MaxConnections limits the open connections, including running TLS handshakes. Further
	// ones are closed when they are accepted. The default 0 means no limit.
	MaxConnections int
	// MaxStreams limits the open streams of a connection. SETTINGS announces it, and further
	// streams are refused with REFUSED_STREAM. By default no limit is announced, because a
	// client at a limit waits without an error; mostStreams still applies.
	MaxStreams uint32
	// MaxMessage limits a request message. It is checked in the 5-byte prefix, and again during
	// decompression. The default is 2 MiB.
	MaxMessage int
	// HeaderListBytes limits the header list of a request, as RFC 9113 counts it (32 bytes more
	// per field). A larger one is answered with status 431. A header block with more than
	// sixteen times as many bytes on the wire, including CONTINUATION, ends the connection. The
	// default is 64 KiB, much more than a token needs.
	HeaderListBytes int
	// ControlBurst and ControlRate limit frames without payload: SETTINGS, PING, PRIORITY,
	// WINDOW_UPDATE, empty DATA, CONTINUATION, unknown types, frames for closed streams, and
	// resets of calls within youngCall of their beginning, before any message (rapid reset). Each
	// takes a token from a bucket of ControlBurst that gains ControlRate per second. Every
	// handled call or stream message returns two. Sent frames allow some PING, WINDOW_UPDATE and
	// RST_STREAM frames for free, and an answer before the end of its request allows some DATA frames. So only
	// a flood empties the bucket. The connection then ends with ENHANCE_YOUR_CALM. The defaults are
	// 10,000 and 1,000.
	ControlBurst, ControlRate int
	// ControlBytes limits the control frames (PING acknowledgements, WINDOW_UPDATE) that wait for
	// a client that sends but does not read. The default is 64 KiB.
	ControlBytes int
	// HandshakeTimeout is the time from accept to the first SETTINGS frame, including the TLS
	// handshake; for HTTP/1.1, to the end of each request's header. The default is 10 s.
	HandshakeTimeout time.Duration
	// IdleTimeout drains a connection that had no open call for that long. The default 0 means
	// never, as with other gRPC servers.
	IdleTimeout time.Duration
	// WriteBuffer limits the replies that wait on a connection. Above the limit, no new handler
	// runs. If the output that waits for the socket alone exceeds it, reading stops, too. Stream
	// data that waits for the client's windows counts against StreamBuffer instead. WriteBuffer
	// defaults to 1 MiB. Calls of a method with Method.Writes may reserve as much again. So may the
	// replies of other gRPC calls above 256 KiB, which do not count for the rest; see largeLane.
	WriteBuffer int
	// StreamBuffer is how many bytes may wait on a Stream before Send blocks. The default is 64
	// KiB.
	StreamBuffer int
	// WriteStall closes a connection if its client has read nothing for that long while data
	// was waiting. It also resets a response of Options.Web that gets no window of HTTP/2. After a
	// drain, it limits the wait for the output in the socket. The default is 20 s.
	WriteStall time.Duration
	// InlineBudget is how long a connection runs handlers before it reads frames again. The
	// default is 200 µs.
	InlineBudget time.Duration
	// ConnWindow is the receive window of a connection: request bytes received and not yet
	// handled. The default is 4 MiB.
	ConnWindow int
	// StreamWindow is the initial receive window of a stream. Except for padding, it is extended only
	// after the length prefix of a message has been accepted, or while Options.Web reads a body. The default is 64 KiB.
	StreamWindow int
	// PartialBytes limits the bytes of incomplete messages per connection. The call that exceeds it
	// fails with ResourceExhausted. Messages above StreamWindow wait for a grant, with which they may always complete.
	// Granted messages total at most half of PartialBytes, unless a single one needs more. If they stall, the others
	// get their windows without a grant. The default is 64 MiB, enough for about 1,000 requests that each fill the default StreamWindow.
	PartialBytes int
	// PingInterval is the minimum time between a client's PINGs while a stream is open and the
	// server sends no HEADERS or DATA. PingIdleInterval is the same without an open stream. The
	// third PING that comes too early is answered with GOAWAY "too_many_pings". The defaults are 5
	// s and 2 h.
	PingInterval, PingIdleInterval time.Duration
	// KeepaliveInterval is how long a client may be silent before the server sends a PING.
	// KeepaliveTimeout is how long the answer may take before the connection is closed. The
	// defaults are 2 h and 20 s.
	KeepaliveInterval, KeepaliveTimeout time.Duration
}

// The following sizes are not settings: the wire format or the fairness between streams depends
// on them.
const (
	maxFrame      = 16384     // for received and sent frames
	connReserve   = 16384     // connection window that bulk replies leave free; see reserveStall
	bulkSize      = 16384     // a longer queue is bulk
	outTarget     = 64 << 10  // so much queued DATA is moved to the output buffer at once
	firstBuffer   = 4 << 10   // the read buffer of a connection without input yet
	readBuffer    = 32 << 10  // the read buffer of an active connection
	keepBuffer    = 256 << 10 // larger buffers are not reused
	quietBuffer   = 4 << 10   // the buffers of an idle connection may have this size
	defaultWindow = 65535     // of HTTP/2, before SETTINGS and WINDOW_UPDATE
	maxWindow     = math.MaxInt32
	maxAnswers    = 100000    // bounds each allowance of frames without a token: outbox.answers, inbound.late
	mostStreams   = 1 << 20   // open streams of a connection, whatever MaxStreams is
	mostHeaders   = 128 << 20 // bytes in the headers of a connection's open calls
)

// headerBlock returns the size of the largest header block that is decoded. A call with a block
// above HeaderListBytes is refused, and the connection goes on.
func (l *Limits) headerBlock() int { return 16 * l.HeaderListBytes }

func or[T comparable](v, d T) T {
	var zero T
	if v == zero {
		return d
	}
	return v
}

// longestWait limits the durations that are added to the server's clock, so that no sum overflows.
const longestWait = 100 * 365 * 24 * time.Hour

func (l Limits) withDefaults() Limits {
	l.MaxStreams = or(l.MaxStreams, math.MaxUint32)
	l.MaxMessage = or(l.MaxMessage, 2<<20)
	l.HeaderListBytes = or(l.HeaderListBytes, 64<<10)
	l.ControlBurst = or(l.ControlBurst, 10000)
	l.ControlRate = or(l.ControlRate, 1000)
	l.ControlBytes = or(l.ControlBytes, 64<<10)
	l.HandshakeTimeout = or(l.HandshakeTimeout, 10*time.Second)
	l.WriteBuffer = or(l.WriteBuffer, 1<<20)
	l.StreamBuffer = or(l.StreamBuffer, 64<<10)
	l.WriteStall = or(l.WriteStall, 20*time.Second)
	l.InlineBudget = or(l.InlineBudget, 200*time.Microsecond)
	l.ConnWindow = or(l.ConnWindow, 4<<20)
	l.StreamWindow = or(l.StreamWindow, 64<<10)
	l.PartialBytes = or(l.PartialBytes, 64<<20)
	l.PingInterval = or(l.PingInterval, 5*time.Second)
	l.PingIdleInterval = or(l.PingIdleInterval, 2*time.Hour)
	l.KeepaliveInterval = min(or(l.KeepaliveInterval, 2*time.Hour), longestWait)
	l.KeepaliveTimeout = min(or(l.KeepaliveTimeout, 20*time.Second), longestWait)
	l.IdleTimeout = min(l.IdleTimeout, longestWait)
	return l
}

// Validate returns an error for the first invalid field. Zero fields are valid.
func (l Limits) Validate() error {
	ints := []struct {
		name string
		v    int64
	}{
		{"MaxConnections", int64(l.MaxConnections)}, {"MaxMessage", int64(l.MaxMessage)}, {"HeaderListBytes", int64(l.HeaderListBytes)},
		{"ControlBurst", int64(l.ControlBurst)}, {"ControlRate", int64(l.ControlRate)},
		{"ControlBytes", int64(l.ControlBytes)}, {"WriteBuffer", int64(l.WriteBuffer)}, {"StreamBuffer", int64(l.StreamBuffer)}, {"PartialBytes", int64(l.PartialBytes)},
		{"HandshakeTimeout", int64(l.HandshakeTimeout)}, {"IdleTimeout", int64(l.IdleTimeout)}, {"WriteStall", int64(l.WriteStall)},
		{"InlineBudget", int64(l.InlineBudget)}, {"PingInterval", int64(l.PingInterval)}, {"PingIdleInterval", int64(l.PingIdleInterval)},
		{"KeepaliveInterval", int64(l.KeepaliveInterval)}, {"KeepaliveTimeout", int64(l.KeepaliveTimeout)},
	}
	for _, f := range ints {
		if f.v < 0 {
			return fmt.Errorf("rpc: limit %s is negative: %d", f.name, f.v)
		}
	}
	d := l.withDefaults()
	switch {
	case d.MaxMessage > math.MaxInt32-5:
		return fmt.Errorf("rpc: limit MaxMessage %d does not fit a gRPC prefix", d.MaxMessage)
	case d.ConnWindow < defaultWindow || d.ConnWindow > maxWindow:
		return fmt.Errorf("rpc: limit ConnWindow %d is outside [%d, %d]", d.ConnWindow, defaultWindow, maxWindow)
	case d.StreamWindow < 5 || d.StreamWindow > d.ConnWindow:
		return fmt.Errorf("rpc: limit StreamWindow %d is outside [5, ConnWindow]", d.StreamWindow)
	case d.PartialBytes < d.StreamWindow:
		return fmt.Errorf("rpc: limit PartialBytes %d is below StreamWindow %d", d.PartialBytes, d.StreamWindow)
	}
	return nil
}
