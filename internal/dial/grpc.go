package dial

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

// FirstByteWithin wraps credentials. A connection then fails unless the server's first byte of HTTP/2 arrives within timeout.
// gRPC has one limit for the lookup and the handshakes. That limit must be long for slow DNS, and then a member that hangs
// behind a load balancer would hold the client as long.
//
// The load balancer may also be slow itself. So each such failure adds timeout to the limit, up to mostAdded times,
// until a connection succeeds.
func FirstByteWithin(timeout time.Duration, c credentials.TransportCredentials) credentials.TransportCredentials {
	return firstByte{c, timeout, new(atomic.Int64)}
}

const mostAdded = 3

type firstByte struct {
	credentials.TransportCredentials
	timeout time.Duration
	added   *atomic.Int64 // timeouts since the last success
}

// ClientHandshake implements credentials.TransportCredentials.
func (f firstByte) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	deadline := time.Now().Add(f.timeout)
	for range min(f.added.Load(), mostAdded) {
		deadline = deadline.Add(f.timeout)
	}
	if err := conn.SetReadDeadline(deadline); err != nil {
		return nil, nil, err
	}
	conn, info, err := f.TransportCredentials.ClientHandshake(ctx, authority, conn)
	if err != nil {
		f.note(err)
		return nil, nil, err
	}
	return &firstByteConn{Conn: conn, limit: f}, info, nil
}

// Clone implements credentials.TransportCredentials.
func (f firstByte) Clone() credentials.TransportCredentials {
	return FirstByteWithin(f.timeout, f.TransportCredentials.Clone())
}

// note lengthens the limit if it has caused err.
func (f firstByte) note(err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		f.added.Add(1)
	}
}

// firstByteConn clears its read deadline when the first byte arrives. One goroutine reads at a time.
type firstByteConn struct {
	net.Conn
	limit   firstByte
	arrived bool
}

// Read implements net.Conn.
func (c *firstByteConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	switch {
	case c.arrived:
	case n == 0:
		c.limit.note(err)
	default:
		c.arrived = true
		c.limit.added.Store(0)
		_ = c.SetReadDeadline(time.Time{}) // it fails only on a closed connection, as the next read will
	}
	return n, err
}
