package client

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// leastArrival is the size from which a read counts as data. A member with hanging handlers may still send pings and window
// updates, which are smaller. A busy link delivers full TCP segments, which are larger.
const leastArrival = 256

// countingCredentials makes each connection count its reads in health.arrivals. A dialer cannot do that: Config.DialOptions
// may replace it, and gRPC sets TCP_USER_TIMEOUT only if the dialer returns a *net.TCPConn.
type countingCredentials struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials. It counts below TLS, which delivers only whole records.
func (c countingCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if h, ok := credentials.ClientHandshakeInfoFromContext(ctx).Attributes.Value(healthKey{}).(*health); ok {
		conn = countingConn{conn, h}
	}
	return c.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (c countingCredentials) Clone() credentials.TransportCredentials {
	return countingCredentials{c.TransportCredentials.Clone()}
}

type countingConn struct {
	net.Conn
	health *health
}

// Read implements net.Conn.
func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n >= leastArrival {
		c.health.arrivals.Add(1)
	}
	return n, err
}
