package rpc

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"etcd.alt/internal/socket"
)

// Conn is an HTTP/2 connection. Handlers get it from Call.Conn: it has the addresses, the TLS
// state and the value from Options.NewState.
type Conn struct {
	s       *Server
	nc      net.Conn             // nil if local is set
	tls     *tls.ConnectionState // nil on a plain connection
	state   any
	local   *local       // set for a call from inside the process; see local.go
	shard   uint32       // see Call.Shard
	delayed atomic.Int32 // see Delayed

	protocols Protocols  // of the listener
	webTurn   sync.Mutex // held while an inline method answers a web request; see LocalCall

	// The connection's goroutine (routineConn) owns the following fields.
	br         *bufio.Reader
	fr         *http2.Framer
	dec        *hpack.Decoder
	block      blockReader // the header block being received
	maxID      uint32      // the highest stream ID of the client
	held       [numLanes]heldCalls
	free       []*Call     // finished calls that can be reused
	whole      []wholeCall // calls with a complete message but an open stream
	ran        bool        // an inline handler ran since the last call of Options.OnBurstHandled
	shortRead  bool        // limitRead has set a deadline for the next read
	burstAt    int64       // when the engine began to process the present input
	gotPreface bool        // the client's first SETTINGS arrived
	control    bucket
	mayReset   int64 // streams that the client opened, minus the resets that it sent
	pings      pingPolice

	lastRead atomic.Int64
	raw      *socket.Socket // nil for TLS
	stream   io.ReadWriter  // raw, or nc

	mu struct {
		sync.Mutex
		calls     map[uint32]*Call
		deadlines deadlineHeap
		counters  counters
		headers   int // bytes in the headers of open calls
		out       outbox
		in        inbound
		rooms     [numLanes]rooms

		dead    bool           // nothing is read or written any more
		err     error          // why the connection ended
		closing bool           // the last GOAWAY was written: flush and end
		kicked  bool           // a read was interrupted on purpose
		kickOn  [numLanes]bool // interrupt the read when there is room for held calls
		batch   *Batch

		abandoned int64 // request bytes of the held calls that have ended since the last sweep of all lanes

		drainPhase drainPhase
		lastID     uint32 // the last stream that was opened as a call, or answered by refuse
		drainAt    int64  // when to stop waiting for the answer to the drain PING
		lastOK     uint32 // after the second GOAWAY: the last stream that is served

		timer   *time.Timer
		timerAt int64
		pingAt  int64 // when the unanswered keepalive PING was sent; 0 for none
		idleAt  int64 // when the last call ended
	}
	room   sync.Cond // on mu: the output buffer has shrunk, or the connection has ended
	writer sync.Cond // on mu: routineWrite has work
}

// RemoteAddr returns the client's address.
func (c *Conn) RemoteAddr() net.Addr {
	if c.local != nil {
		return c.local.remote
	}
	return c.nc.RemoteAddr()
}

// LocalAddr returns the address that the client has connected to.
func (c *Conn) LocalAddr() net.Addr {
	if c.local != nil {
		return c.local.at
	}
	return c.nc.LocalAddr()
}

// TLS returns the state of the handshake, nil on a plain connection.
func (c *Conn) TLS() *tls.ConnectionState { return c.tls }

// State returns the value that Options.NewState has created for this connection, or nil if
// NewState is not set.
func (c *Conn) State() any { return c.state }

// longAgo is a read deadline that interrupts a blocked read.
var longAgo = time.Unix(1, 0)

var (
	errDrained = errors.New("rpc: connection drained")
	errNoWeb   = errors.New("HTTP/1.1 is not served on this URL")
	errNoHTTP  = errors.New("the first bytes are not HTTP")
	errPreface = errors.New("the first bytes are not the preface of HTTP/2")
)

// unresponsive is the reason why the server closes the connection of a client that does not read or answer.
// It is reported to Options.Refused.
type unresponsive string

func (e unresponsive) Error() string { return string(e) }

// stalled returns an unresponsive error if err is the timeout of a writer from socket.Patient. Otherwise it returns err.
func (s *Server) stalled(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return unresponsive("the client has read nothing for " + s.limits.WriteStall.String())
	}
	return err
}

// reportUnresponsive passes err to Options.Refused if it is an unresponsive error.
func (s *Server) reportUnresponsive(remote net.Addr, err error) {
	if errors.As(err, new(unresponsive)) {
		s.refused(remote, "", err)
	}
}

// rawClose closes a connection without TLS's close notification, which may block.
func rawClose(nc net.Conn) {
	if t, ok := nc.(*tls.Conn); ok {
		nc = t.NetConn()
	}
	nc.Close()
}

// routineConn owns a connection from accept to close: handshake, protocol, frames. Server.Close
// waits for it.
func (s *Server) routineConn(nc net.Conn, p port) {
	defer s.wg.Done()
	nc.SetDeadline(time.Now().Add(s.limits.HandshakeTimeout))
	br := bufio.NewReaderSize(nc, firstBuffer)
	if p.optionalTLS != nil {
		nc = s.upgrade(nc, br, p.optionalTLS)
	}
	spoken, state := s.handshake(nc, br)
	switch spoken {
	case protoH1:
		if p.protocols&Web == 0 {
			s.refused(nc.RemoteAddr(), "", errNoWeb)
			break
		}
		if s.web != nil && s.web.hand(nc, br, state) {
			return // the web server closes it and calls forget
		}
	case protoH2:
		c := newConn(s, nc, br, state)
		c.protocols = p.protocols
		if s.adopt(c) {
			if s.stopping() {
				c.drain()
			}
			c.serve()
			s.forget(nc, c)
			return
		}
	}
	rawClose(nc)
	s.forget(nc, nil)
}

func newConn(s *Server, nc net.Conn, br *bufio.Reader, state *tls.ConnectionState) *Conn {
	c := &Conn{s: s, nc: nc, tls: state, shard: s.shards.Add(1)}
	c.room.L, c.writer.L = &c.mu, &c.mu
	c.mu.calls = map[uint32]*Call{}
	c.mu.counters = newCounters(len(s.methods))
	c.mu.out = newOutbox()
	c.mu.out.ctl = s.limits.greeting() // SETTINGS must precede all other frames, also the answer to an early PING
	c.mu.in = inbound{window: int64(s.limits.ConnWindow)}
	now := s.now()
	c.control = newBucket(s.limits.ControlBurst, s.limits.ControlRate, now)
	c.burstAt = now
	c.lastRead.Store(now)
	c.mu.idleAt = now
	c.stream = nc
	if s, ok := socket.Of(nc); ok {
		c.raw, c.stream = s, s
	}
	nc.SetWriteDeadline(time.Time{})
	if s.opt.NewState != nil {
		c.state = s.opt.NewState(c)
	}
	// The bytes that bufio has read already (the preface, perhaps more) come first.
	ahead, _ := br.Peek(br.Buffered())
	ahead = append([]byte(nil), ahead...)
	c.br = bufio.NewReaderSize(&burstReader{c: c, ahead: ahead}, readBuffer)
	c.fr = http2.NewFramer(nil, c.br)
	c.fr.SetReuseFrames()
	c.fr.SetMaxReadFrameSize(maxFrame)
	c.dec = hpack.NewDecoder(4096, func(f hpack.HeaderField) { c.block.h.add(f, s.limits.HeaderListBytes) })
	// The decoder accepts strings above the limit, so that headers.add can refuse just the call instead of
	// the whole connection.
	c.dec.SetMaxStringLength(s.limits.headerBlock())
	return c
}

// serve runs the connection until it ends.
func (c *Conn) serve() {
	if c.raw == nil {
		c.mu.Lock()
		c.startWriterLocked()
		c.mu.Unlock()
	}
	err := c.readFrames()
	c.finish(err)
}

// burstReader is between bufio and the socket. When bufio calls it, all earlier input has been
// handled.
type burstReader struct {
	c     *Conn
	ahead []byte
}

func (r *burstReader) Read(p []byte) (int, error) {
	if len(r.ahead) > 0 {
		n := copy(p, r.ahead)
		r.ahead = r.ahead[n:]
		return n, nil
	}
	c := r.c
	for {
		if err := c.settle(); err != nil {
			return 0, err
		}
		n, err := c.stream.Read(p)
		if n > 0 {
			if c.shortRead {
				c.woken() // removes the deadline; the next settle handles the cause of any kick
			}
			c.burstAt = c.s.now()
			c.lastRead.Store(c.burstAt)
			return n, nil
		}
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) && c.woken() {
			continue
		}
		return 0, err
	}
}

// kickLocked interrupts the blocking read of the connection's goroutine.
func (c *Conn) kickLocked() {
	if !c.mu.kicked {
		c.mu.kicked = true
		c.nc.SetReadDeadline(longAgo)
	}
}

// recordWait is how long calls that may run wait for the rest of a TLS record.
const recordWait = time.Millisecond

// limitRead interrupts the next read of a TLS connection after recordWait. Such a read may block although the socket
// has input: the record may be incomplete, or have no application data.
func (c *Conn) limitRead() {
	if c.tls == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.kicked {
		c.mu.kicked, c.shortRead = true, true
		c.nc.SetReadDeadline(time.Now().Add(recordWait))
	}
}

// woken reports whether a read timeout was caused by kickLocked or limitRead, and restores the read
// deadline if so.
func (c *Conn) woken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.kicked {
		return false
	}
	c.mu.kicked, c.shortRead = false, false
	if c.gotPreface {
		c.nc.SetReadDeadline(time.Time{})
	} else {
		c.nc.SetReadDeadline(time.Now().Add(c.s.limits.HandshakeTimeout))
	}
	return true
}

// settle is called when all frames read so far have been handled. It runs the waiting calls,
// calls Options.OnBurstHandled, sends the replies, and blocks while the output buffer is full. It
// returns when the connection should read again.
func (c *Conn) settle() error {
	c.runWhole()
	for {
		c.runHeld()
		if c.ran {
			c.ran = false
			if c.s.opt.OnBurstHandled != nil {
				c.s.opt.OnBurstHandled()
			}
		}
		c.mu.Lock()
		for c.sweepDueLocked() {
			c.sweepLanesLocked()
		}
		c.flushLocked()
		for c.mu.out.backlog() > c.s.limits.WriteBuffer && !c.mu.dead {
			c.room.Wait()
			c.mu.in.grants.movedAt = c.s.now()
		}
		if c.mu.dead || c.mu.closing {
			err := c.mu.err
			c.mu.Unlock()
			return err
		}
		runnable := c.runnableLocked()
		c.mu.Unlock()
		if !runnable {
			return nil
		}
		c.burstAt = c.s.now()
		if c.readable() {
			c.limitRead()
			return nil // frames come before handlers
		}
	}
}

// dieLocked ends the connection now. Reads then fail, and the writer and all goroutines that wait for room
// are woken.
func (c *Conn) dieLocked(err error) {
	if c.mu.dead {
		return
	}
	c.mu.dead = true
	if c.mu.err == nil {
		c.mu.err = err
	}
	c.room.Broadcast()
	c.writer.Broadcast()
	if c.local != nil {
		for _, call := range c.mu.calls {
			c.loseLocked(call)
		}
		return
	}
	rawClose(c.nc)
}

// plainConn returns the connection below TLS and other wrappers.
func (c *Conn) plainConn() net.Conn {
	nc := c.nc
	if t, ok := nc.(*tls.Conn); ok {
		nc = t.NetConn()
	}
	if r, ok := nc.(*rewound); ok {
		nc = r.Conn
	}
	return nc
}

// cut ends the connection from another goroutine.
func (c *Conn) cut(err error) {
	c.mu.Lock()
	c.dieLocked(err)
	c.mu.Unlock()
}

// finish is the last step of the connection's goroutine. If a GOAWAY must be delivered, finish waits for the
// writer, closes the sending half, and discards input for a limited time; see linger. If it closed the
// socket with unread input, the kernel would drop the bytes that were just sent.
func (c *Conn) finish(err error) {
	c.mu.Lock()
	if c.mu.closing && !c.mu.dead {
		c.flushLocked()
		for c.mu.out.backlog() > 0 && !c.mu.dead {
			c.room.Wait()
		}
	}
	linger, drained := c.mu.closing && !c.mu.dead, c.mu.err == errDrained
	c.mu.out.shut = linger
	c.mu.Unlock()
	if linger {
		c.linger(drained)
	}
	c.mu.Lock()
	c.dieLocked(err)
	for _, call := range c.mu.calls {
		c.loseLocked(call)
	}
	c.stopTimerLocked()
	cause := c.mu.err
	c.mu.Unlock()
	c.s.reportUnresponsive(c.RemoteAddr(), cause)
}

const (
	lingerTime  = time.Second
	lingerBytes = 4 << 20
)

// linger discards input for up to lingerTime or lingerBytes. After a drain it continues, for up to WriteStall, while the
// kernel still has output for the client. On a slow link, the last replies need longer than lingerTime.
func (c *Conn) linger(drained bool) {
	began := time.Now()
	deadline := began.Add(lingerTime)
	c.nc.SetDeadline(deadline)
	if w, ok := c.nc.(interface{ CloseWrite() error }); ok {
		w.CloseWrite()
	}
	buf := make([]byte, 4096)
	for total := 0; total < lingerBytes; {
		n, err := c.nc.Read(buf)
		total += n
		if err == nil {
			continue
		}
		switch now := time.Now(); {
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return
		case now.Before(deadline): // a kick has changed the deadline
		case drained && now.Sub(began) < c.s.limits.WriteStall && socket.Unacknowledged(c.plainConn()) > 0:
			deadline = now.Add(lingerTime)
		default:
			return
		}
		c.nc.SetDeadline(deadline)
	}
}
