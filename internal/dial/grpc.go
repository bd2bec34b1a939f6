package dial

import (
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc/credentials"
)

// FirstByteWithin returns credentials whose connections fail if the server sends nothing within timeout. gRPC has one
// limit for the lookup and the handshakes. That limit must be long for slow DNS, and then a member that hangs behind a
// load balancer would hold the client as long.
func FirstByteWithin(timeout time.Duration, c credentials.TransportCredentials) credentials.TransportCredentials {
	return firstByte{c, timeout}
}

type firstByte struct {
	credentials.TransportCredentials
	timeout time.Duration
}

// ClientHandshake implements credentials.TransportCredentials.
func (f firstByte) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if err := conn.SetReadDeadline(time.Now().Add(f.timeout)); err != nil {
		return nil, nil, err
	}
	return f.TransportCredentials.ClientHandshake(ctx, authority, &firstByteConn{Conn: conn})
}

// Clone implements credentials.TransportCredentials.
func (f firstByte) Clone() credentials.TransportCredentials {
	return firstByte{f.TransportCredentials.Clone(), f.timeout}
}

// firstByteConn clears its read deadline when the first byte arrives. One goroutine reads at a time.
type firstByteConn struct {
	net.Conn
	arrived bool
}

// Read implements net.Conn.
func (c *firstByteConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.arrived {
		c.arrived = true
		if failed := c.SetReadDeadline(time.Time{}); failed != nil {
			return n, errors.Join(err, failed)
		}
	}
	return n, err
}
