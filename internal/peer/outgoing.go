package peer

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/socket"
)

const (
	// flushAt is the buffer length that triggers a write.
	flushAt = 64 << 10
	// keepBuffer is the largest buffer that is used again.
	keepBuffer = 256 << 10
	// chunkHead is room for the head of a chunk: a length of up to 8 hex digits, and CRLF.
	chunkHead = 10
)

// outgoing is a stream that another member has dialed to read our messages. Each HTTP chunk is written in one
// call, together with its framing.
type outgoing struct {
	link  *link
	kind  kind
	conn  io.Writer // fails if the other member stops reading
	end   net.Conn  // the connection below TLS, closed directly to skip close_notify
	enc   encoder
	queue *queue
	buf   []byte // room for the head of a chunk, then its content

	unwritten atomic.Pointer[raftpb.Message] // the newest append with entries, until it is written
}

func newOutgoing(l *link, k kind, conn net.Conn) *outgoing {
	o := &outgoing{link: l, kind: k, conn: socket.Patient(conn, l.t.timing.idle), end: conn, queue: newQueue(streamMessages, l.t.cfg.queueBytes())}
	if c, ok := conn.(*tls.Conn); ok {
		o.end = c.NetConn()
	}
	if k == streamMsgApp {
		o.enc = &msgappEncoder{}
	} else {
		o.enc = messageEncoder{}
	}
	o.reset()
	return o
}

// send queues m, and returns false if the queue is full or closed.
//
// Raft repeats an append until the follower answers it. On a slow link, many copies would wait behind the first one.
// So a copy is dropped while the stream has not written the original.
func (o *outgoing) send(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.Entries) == 0 {
		return o.queue.push(m)
	}
	if last := o.unwritten.Load(); last != nil && last.GetTerm() == m.GetTerm() && last.GetIndex() == m.GetIndex() && len(last.Entries) >= len(m.Entries) {
		return !o.queue.isClosed()
	}
	o.unwritten.Store(m)
	if !o.queue.push(m) {
		o.unwritten.Store(nil)
		return false
	}
	return true
}

// close ends the stream from any goroutine: routineWrite returns.
func (o *outgoing) close() {
	o.link.lost(len(o.queue.close()))
	_ = o.end.Close()
}

// routineWrite writes the head of the response, and then messages until the
// stream is closed, or lost.
func (o *outgoing) routineWrite(head []byte) {
	defer o.close()
	if _, err := o.conn.Write(head); err != nil {
		return
	}
	beat := time.NewTicker(o.link.t.timing.heartbeat)
	defer beat.Stop()
	var items []item
	for {
		left, err := 0, error(nil)
		select {
		case <-o.queue.wake:
			var open bool
			items, open = o.queue.take(items)
			left, err = o.write(items)
			if err == nil && !open {
				return
			}
		case <-beat.C:
			o.buf = o.enc.appendHeartbeat(o.buf)
			err = o.flush()
		}
		if err != nil {
			o.link.lost(left)
			if o.link.ctx.Err() == nil && o.link.saidLost.now() {
				o.link.log.Warn("lost TCP streaming connection with remote peer", zap.Stringer("stream", o.kind), zap.Error(err))
			}
			return
		}
	}
}

// write encodes and writes the messages. After an error it returns an estimate of the number of
// lost messages, at least 1.
//
// Each chunk releases its room in the queue. On a slow link, the acknowledgements of the first messages
// make raft send more, long before the last one is written.
func (o *outgoing) write(items []item) (left int, err error) {
	written := 0
	defer func() { o.queue.done(items[written:]) }()
	for i, it := range items {
		before := len(o.buf)
		if o.buf, err = o.enc.append(o.buf, it.m); err != nil {
			return len(items) - i, err
		}
		o.link.counts.sentBytes.Add(uint64(len(o.buf) - before))
		if len(o.buf) >= flushAt {
			if err = o.flush(); err != nil {
				return len(items) - i, err
			}
			o.queue.done(items[written : i+1])
			written = i + 1
		}
		o.unwritten.CompareAndSwap(it.m, nil)
	}
	return 1, o.flush()
}

// flush writes the buffered bytes as one chunk.
func (o *outgoing) flush() error {
	n := len(o.buf) - chunkHead
	if n == 0 {
		return nil
	}
	var digits [chunkHead]byte
	head := append(strconv.AppendInt(digits[:0], int64(n), 16), '\r', '\n')
	if len(head) > chunkHead {
		return fmt.Errorf("a chunk of %d bytes", n)
	}
	start := chunkHead - len(head)
	copy(o.buf[start:], head)
	o.buf = append(o.buf, '\r', '\n')
	_, err := o.conn.Write(o.buf[start:])
	o.reset()
	return err
}

func (o *outgoing) reset() {
	if cap(o.buf) > keepBuffer || o.buf == nil {
		o.buf = make([]byte, chunkHead, flushAt/4)
	}
	o.buf = o.buf[:chunkHead]
}

// head returns the status line and headers of a stream's chunked response.
func head(h http.Header) []byte {
	b := []byte("HTTP/1.1 200 OK\r\n")
	for _, name := range []string{HeaderArchive, StoreFormat, headerCluster, headerVersion} {
		b = fmt.Appendf(b, "%s: %s\r\n", name, h.Get(name))
	}
	b = fmt.Appendf(b, "Date: %s\r\n", time.Now().UTC().Format(http.TimeFormat))
	b = append(b, "X-Accel-Buffering: no\r\n"...) // otherwise nginx holds the end of a message until more bytes follow
	return append(b, "Transfer-Encoding: chunked\r\n\r\n"...)
}
