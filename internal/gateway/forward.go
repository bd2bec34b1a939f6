package gateway

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// lingerTimeout limits the silence of a member after its client has closed its write side, or while the member reads nothing.
// The kernel of a paused member keeps its connections open, so clients that have given up would otherwise fill Options.Connections.
const lingerTimeout = time.Minute

// writeRetry is the time after which a blocked write to a member is tried again. A new attempt may fit more bytes into the
// socket although the member reads nothing. So it must be far below lingerTimeout, which starts again after such progress.
const writeRetry = time.Second

// forward copies bytes between a client and a member until both have closed their write sides, or
// one of the connections has failed. See also lingerTimeout.
func (g *Gateway) forward(client net.Conn) {
	member := g.connect()
	if member == nil || !g.hold(member) {
		return
	}
	defer g.release(member)
	limitUnsent(client)
	watched := &memberConn{Conn: member}
	done := make(chan struct{})
	go func() {
		defer close(done)
		pass(watched, client)
		watched.linger()
	}()
	pass(client, watched)
	<-done
}

// memberConn is a connection to a member that enforces lingerTimeout.
type memberConn struct {
	net.Conn
	limited  atomic.Bool // linger was called, so each read has a time limit
	received atomic.Bool // a read has returned since Write cleared the field
	// discardUntil is the time up to which Write drops bytes that the connection refuses. It is zero before the first refusal.
	discardUntil time.Time
}

// linger starts lingerTimeout again, also for a read that is blocked.
func (c *memberConn) linger() {
	c.limited.Store(true)
	_ = c.SetReadDeadline(time.Now().Add(lingerTimeout)) // it fails only on a closed connection, as the read will
}

// Read implements net.Conn.
func (c *memberConn) Read(b []byte) (int, error) {
	if c.limited.Load() {
		c.linger()
	}
	defer c.received.Store(true)
	return c.Conn.Read(b)
}

// Write implements net.Conn. It fails if the member neither reads nor sends a byte during a whole lingerTimeout. The gateway
// does not read from the client while it writes, so it cannot see whether the client has left.
func (c *memberConn) Write(b []byte) (written int, err error) {
	for stalled := time.Duration(0); stalled < lingerTimeout; {
		received := c.received.Swap(false)
		_ = c.SetWriteDeadline(time.Now().Add(writeRetry)) // it fails only on a closed connection, as the write will
		var n int
		n, err = c.Conn.Write(b[written:])
		written += n
		switch {
		case err == nil:
			return written, nil
		case !errors.Is(err, os.ErrDeadlineExceeded):
			if c.discards(received) {
				return len(b), nil
			}
			return written, err
		case n > 0 || c.received.Load():
			stalled = 0
		default:
			stalled += writeRetry
		}
	}
	return written, err
}

// discards is called when a write has failed, and reports whether the client is still served. A member that has closed the connection
// may have left a reply in the gateway's socket, and a client sends window updates while it reads that reply. So the
// client has lingerTimeout from the first failure, and again after each read of such bytes.
func (c *memberConn) discards(received bool) bool {
	now := time.Now()
	if received || c.discardUntil.IsZero() {
		c.discardUntil = now.Add(lingerTimeout)
	}
	return now.Before(c.discardUntil)
}

// CloseWrite closes the write side, if the connection supports that. It returns no error: if the member has closed the
// connection, reads return its last bytes and then end.
func (c *memberConn) CloseWrite() error {
	_ = closeWrite(c.Conn)
	return nil
}

func closeWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// pass copies bytes in one direction until EOF, and then half-closes the destination. After an
// error it closes both connections, which ends the other direction, too.
func pass(to, from net.Conn) {
	// The wrappers keep io.Copy from using splice(2), which holds a pipe with two descriptors even while it is idle.
	_, err := io.Copy(struct{ io.Writer }{to}, struct{ io.Reader }{from})
	if err == nil {
		err = closeWrite(to)
	}
	if err != nil {
		to.Close()
		from.Close()
	}
}
