package cert

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc/credentials"
)

// Credentials returns credentials for grpc-go that call config for each handshake. So each new connection uses
// the current certificates.
func Credentials(config func() *tls.Config) credentials.TransportCredentials {
	return following{credentials.NewTLS(config()), config}
}

type following struct {
	credentials.TransportCredentials
	config func() *tls.Config
}

// ClientHandshake implements credentials.TransportCredentials.
func (f following) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return credentials.NewTLS(f.config()).ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (f following) Clone() credentials.TransportCredentials { return f }
