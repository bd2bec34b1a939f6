package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"etcd.alt/internal/socket"
)

const (
	// maxAbandoned limits the bytes of the calls that end during one blocked write, if the socket shows no progress.
	// maxTrickling is the limit otherwise.
	maxAbandoned = 32 << 20
	maxTrickling = 256 << 20
	// callOverhead stands for the headers and the stream of a call, with a margin.
	callOverhead = 16 << 10
	// leastBlocked is how long a socket may show no progress in any case. Many calls may end at once during a short pause of a member.
	leastBlocked = time.Second
)

// errBacklog is the error of a connection that a Backlog has closed.
var errBacklog = errors.New("the socket to the member is full, and too many calls have timed out")

// Backlog limits the memory of calls that have ended without an answer. While a write to a socket blocks, gRPC keeps their
// requests in its queue. So callers with short deadlines would fill the memory if a member hangs. Backlog closes such a
// connection, which frees the queue. A grpc.ClientConn needs the results of Wrap, Unary and Streams. The zero value is valid, and
// it is safe for concurrent use.
type Backlog struct {
	mu    sync.Mutex
	conns map[*backlogConn]blockedWrite
}

// blockedWrite is the write that was in progress when the last call ended.
type blockedWrite struct {
	number    uint64    // of backlogConn.steps
	abandoned int       // bytes of the calls that have ended during it
	since     time.Time // when the first one ended, or when the socket last showed progress
	unacked   int       // the output in the socket at that time
}

// Wrap returns credentials that add each connection to b. They must be the outermost ones, so that they get the socket.
func (b *Backlog) Wrap(c credentials.TransportCredentials) credentials.TransportCredentials {
	return backlogCredentials{c, b}
}

// abandon counts size bytes for the connection to at, if that is blocked. It closes the connection if it exceeds a limit.
func (b *Backlog) abandon(at *peer.Peer, size int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for c, w := range b.conns {
		number := c.steps.Load()
		if number%2 == 0 || !c.leadsTo(at) {
			continue
		}
		if number != w.number {
			w = blockedWrite{number: number, since: time.Now(), unacked: socket.Unacknowledged(c.Conn)}
		}
		w.abandoned = min(w.abandoned+size, maxTrickling)
		if w.abandoned >= maxAbandoned && time.Since(w.since) >= leastBlocked {
			// Linux wakes a writer only when a third of the socket's buffer is free, which takes seconds on a slow link.
			if unacked := socket.Unacknowledged(c.Conn); unacked != w.unacked && w.abandoned < maxTrickling {
				w.since, w.unacked = time.Now(), unacked
			} else {
				c.ended.Store(true)
				_ = c.Conn.Close() // gRPC gets an error from its write, and then calls c.Close
			}
		}
		b.conns[c] = w
	}
}

func (b *Backlog) add(conn net.Conn) *backlogConn {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.conns == nil {
		b.conns = map[*backlogConn]blockedWrite{}
	}
	c := &backlogConn{Conn: conn, backlog: b}
	b.conns[c] = blockedWrite{}
	return c
}

type backlogCredentials struct {
	credentials.TransportCredentials
	backlog *Backlog
}

// ClientHandshake implements credentials.TransportCredentials.
func (c backlogCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	added := c.backlog.add(conn)
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, added)
	if err != nil {
		_ = added.Close()
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (c backlogCredentials) Clone() credentials.TransportCredentials {
	return c.backlog.Wrap(c.TransportCredentials.Clone())
}

// backlogConn shows whether a write is in progress. One goroutine writes at a time.
type backlogConn struct {
	net.Conn
	backlog *Backlog
	steps   atomic.Uint64 // counts the beginnings and the ends of writes, so it is odd during one
	ended   atomic.Bool   // by abandon
}

// leadsTo reports whether c has the addresses of at. Addresses of a custom dialer may be nil, or not comparable.
func (c *backlogConn) leadsTo(at *peer.Peer) bool {
	return fmt.Sprint(c.LocalAddr(), c.RemoteAddr()) == fmt.Sprint(at.LocalAddr, at.Addr)
}

// Read implements net.Conn.
func (c *backlogConn) Read(b []byte) (int, error) { return c.explain(c.Conn.Read(b)) }

// Write implements net.Conn.
func (c *backlogConn) Write(b []byte) (int, error) {
	c.steps.Add(1)
	defer c.steps.Add(1)
	return c.explain(c.Conn.Write(b))
}

// explain returns its arguments, but errBacklog for an error that abandon has caused.
func (c *backlogConn) explain(n int, err error) (int, error) {
	if err != nil && c.ended.Load() {
		return n, errBacklog
	}
	return n, err
}

// Close implements net.Conn.
func (c *backlogConn) Close() error {
	c.backlog.mu.Lock()
	delete(c.backlog.conns, c)
	c.backlog.mu.Unlock()
	return c.Conn.Close()
}
