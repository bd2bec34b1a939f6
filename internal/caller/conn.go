package caller

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/internal/rpc"
	"etcd.alt/internal/socket"
)

const (
	maxFrame      = 16384
	defaultWindow = 65535
	mostWindow    = 1<<31 - 1
	creditAt      = 1 << 20 // received bytes after which a connection WINDOW_UPDATE is sent
	confirmAt     = 1 << 20 // received bytes of an answer between two calls of ReserveReply
	lastID        = 1 << 30 // a connection with a higher stream ID is replaced
	maxHeld       = 4 << 20 // bytes that may wait for the socket
	readBuffer    = 32 << 10
	keepBuffer    = 256 << 10

	// emptyTable is the HPACK instruction that sets the size of the dynamic table to 0. Requests never use that table.
	emptyTable = 0x20

	// drainTimeout is how long a removed server may take to answer its open calls.
	drainTimeout = time.Minute
	// stuck is how long a server with open calls may be silent before other servers are preferred.
	stuck = time.Second
)

var (
	errSilent  = errors.New("the server does not answer")
	errDrained = errors.New("the server has closed the connection")
)

// conn is a connection to a server.
type conn struct {
	nc        net.Conn
	authority []byte // the encoded header :authority
	change    func(c *conn, ready bool)

	// Owned by routineRead.
	fr     *http2.Framer
	dec    *hpack.Decoder
	batch  rpc.Batch
	block  []byte // the fragments of an incomplete header block
	fields reply  // the fields of the header block being decoded
	credit int

	created time.Time
	read    atomic.Int64 // when bytes last arrived or a call began on the idle connection, in nanoseconds since created

	mu struct {
		sync.Mutex
		calls        map[uint32]*call
		next         uint32
		out, spare   []byte // bytes that wait to be written, and a buffer for more
		rest         []byte // the unwritten end of a buffer
		writing      bool   // a write is under way
		handed       bool   // only routineWrite uses the socket, until all bytes are written
		window       int64  // the connection's remaining send window, in bytes
		streamWindow int64  // the initial send window of each stream
		streams      uint32
		greeted      bool
		resizeTable  bool // the server has set the size of HPACK's table, and the next header block must confirm a size
		draining     bool // the server takes no more calls
		err          error
	}
	writer sync.Cond      // uses mu; signaled when handed or err is set
	socket *socket.Socket // the socket of nc; nil with TLS
	reader io.Reader      // socket or nc
}

// call is a call in flight. Once it is sent, routineRead owns it.
type call struct {
	answer  Answerer
	prefix  [5]byte
	have    int // received bytes of the prefix
	message []byte
	size    int
	reply   reply
}

func newConn(nc net.Conn, authority string, change func(*conn, bool)) *conn {
	c := &conn{nc: nc, authority: encodeFields(":authority", authority), change: change, reader: nc, created: time.Now()}
	if s, ok := socket.Of(nc); ok {
		c.socket, c.reader = s, s
	}
	c.fr = http2.NewFramer(nil, bufio.NewReaderSize(&source{c}, readBuffer))
	c.fr.SetReuseFrames()
	c.dec = hpack.NewDecoder(4096, func(f hpack.HeaderField) { c.fields.add(f) })
	c.mu.calls = map[uint32]*call{}
	c.mu.next, c.mu.window, c.mu.streamWindow, c.mu.streams = 1, defaultWindow, defaultWindow, 100
	c.writer.L = &c.mu
	c.mu.out = append(c.mu.out, http2.ClientPreface...)
	c.mu.out = appendFrame(c.mu.out, 6, http2.FrameSettings, 0, 0)
	c.mu.out = binary.BigEndian.AppendUint16(c.mu.out, uint16(http2.SettingEnablePush))
	c.mu.out = binary.BigEndian.AppendUint32(c.mu.out, 0)
	c.mu.out = appendWindow(c.mu.out, 0, mostWindow-defaultWindow)
	return c
}

// serve runs the connection to its end, and returns the reason. The caller closes removed to drain the connection.
func (c *conn) serve(k Keepalive, removed <-chan struct{}) error {
	c.markRead()
	var tasks sync.WaitGroup
	tasks.Go(c.routineWrite)
	c.flush()
	stop := make(chan struct{})
	tasks.Go(func() { c.routineDrain(removed, stop) })
	if k.Time > 0 {
		tasks.Go(func() { c.routineProbe(k, stop) })
	}
	c.fail(c.routineRead())
	close(stop)
	tasks.Wait()
	c.mu.Lock()
	calls, err := c.mu.calls, c.mu.err
	c.mu.calls = nil
	c.mu.Unlock()
	st := status.Newf(codes.Unavailable, "error reading from server: %v", err)
	for _, one := range calls {
		one.answer.Answered(&c.batch, nil, st)
	}
	c.batch.Flush()
	return err
}

// fail closes the connection. Only the first error is kept.
func (c *conn) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.err == nil {
		c.mu.err = err
		c.change(c, false)
		c.writer.Signal()
		c.nc.Close()
	}
}

// markRead sets read to the present. It uses the monotonic clock, so that a step of the wall clock does not hide a silent server.
func (c *conn) markRead() { c.read.Store(int64(time.Since(c.created))) }

// since returns the time since a value of read.
func (c *conn) since(read int64) time.Duration { return time.Since(c.created) - time.Duration(read) }

// isStuck reports whether calls are pending and nothing was read for longer than stuck.
func (c *conn) isStuck() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.calls) > 0 && c.since(c.read.Load()) > stuck
}

// send appends a request to the write buffer. It returns false if the connection cannot accept it now.
func (c *conn) send(block, message []byte, a Answerer) bool {
	c.mu.Lock()
	taken, last := c.sendLocked(block, message, a), c.mu.next > lastID
	c.mu.Unlock()
	if taken && last {
		c.flush() // Set.Flush does not see the connection any more
	}
	return taken
}

func (c *conn) sendLocked(block, message []byte, a Answerer) bool {
	head := c.authority
	if c.mu.resizeTable {
		head = append([]byte{emptyTable}, head...)
	}
	n := int64(len(message) + 5)
	if c.mu.err != nil || c.mu.draining || n > c.mu.window || n > c.mu.streamWindow || len(head)+len(block) > maxFrame ||
		uint32(len(c.mu.calls)) >= c.mu.streams || len(c.mu.out) > maxHeld {
		return false
	}
	if len(c.mu.calls) == 0 {
		c.markRead()
	}
	c.mu.resizeTable = false
	id := c.mu.next
	c.mu.next += 2
	if c.mu.next > lastID {
		c.drainLocked()
	}
	c.mu.calls[id] = &call{answer: a}
	c.mu.window -= n
	b := appendFrame(c.mu.out, len(head)+len(block), http2.FrameHeaders, http2.FlagHeadersEndHeaders, id)
	b = append(append(b, head...), block...)
	first := min(len(message), maxFrame-5)
	b = appendFrame(b, 5+first, http2.FrameData, endIf(first == len(message)), id)
	b = append(b, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(len(message)))
	b = append(b, message[:first]...)
	for rest := message[first:]; len(rest) > 0; {
		k := min(len(rest), maxFrame)
		b = appendFrame(b, k, http2.FrameData, endIf(k == len(rest)), id)
		b = append(b, rest[:k]...)
		rest = rest[k:]
	}
	c.mu.out = b
	return true
}

func endIf(last bool) http2.Flags {
	if last {
		return http2.FlagDataEndStream
	}
	return 0
}

// routineDrain drains the connection when removed is closed. Open calls have drainTimeout to end.
func (c *conn) routineDrain(removed, stop <-chan struct{}) {
	select {
	case <-removed:
	case <-stop:
		return
	}
	c.mu.Lock()
	c.drainLocked()
	c.mu.Unlock()
	c.flush() // Set.Flush does not see the connection any more
	c.closeIfDrained()
	select {
	case <-time.After(drainTimeout):
		c.fail(errSilent)
	case <-stop:
	}
}

// drainLocked makes the connection refuse new calls. The connection is closed after its last open call.
func (c *conn) drainLocked() {
	if !c.mu.draining {
		c.mu.draining = true
		c.change(c, false)
	}
}

// control sends a control frame, such as PING, WINDOW_UPDATE or RST_STREAM.
func (c *conn) control(frame []byte) {
	c.mu.Lock()
	c.mu.out = append(c.mu.out, frame...)
	c.mu.Unlock()
	c.flush()
}

// routineProbe pings a server that is silent while calls are open, or before its first SETTINGS frame. It closes the
// connection if the server stays silent.
func (c *conn) routineProbe(k Keepalive, stop chan struct{}) {
	pinged := int64(-1) // c.read at the last ping
	var due time.Time   // the deadline of its answer
	for wait := k.Time; ; {
		select {
		case <-time.After(wait):
		case <-stop:
			return
		}
		c.mu.Lock()
		idle, read := c.mu.greeted && len(c.mu.calls) == 0, c.read.Load()
		c.mu.Unlock()
		switch silent := c.since(read); {
		case idle:
			wait = k.Time
		case read == pinged:
			if wait = min(k.Time, time.Until(due)); wait <= 0 {
				c.fail(errSilent)
				return
			}
		case silent < k.Time:
			wait = k.Time - silent
		default:
			pinged, due, wait = read, time.Now().Add(k.Timeout), min(k.Time, k.Timeout)
			c.control(append(appendFrame(nil, 8, http2.FramePing, 0, 0), make([]byte, 8)...))
		}
	}
}

func appendFrame(b []byte, n int, t http2.FrameType, flags http2.Flags, id uint32) []byte {
	return append(b, byte(n>>16), byte(n>>8), byte(n), byte(t), byte(flags), byte(id>>24), byte(id>>16), byte(id>>8), byte(id))
}

func appendWindow(b []byte, id uint32, n int) []byte {
	return binary.BigEndian.AppendUint32(appendFrame(b, 4, http2.FrameWindowUpdate, 0, id), uint32(n))
}
