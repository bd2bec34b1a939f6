package console

import (
	"crypto/tls"
	"net"
	"net/http"
)

// ownAddr marks the connections of the console's own listeners. net/http passes the local address
// of a connection to the handler.
type ownAddr struct{ net.Addr }

type ownListener struct{ net.Listener }

type ownConn struct{ net.Conn }

// Accept implements net.Listener.
func (l ownListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return ownConn{c}, nil
}

// LocalAddr implements net.Conn.
func (c ownConn) LocalAddr() net.Addr { return ownAddr{c.Conn.LocalAddr()} }

// Listener returns a listener of the console. The handler of New recognizes its connections. config is
// nil for a listener without TLS.
//
// Connections with TLS use HTTP/1.1, because ownAddr does not reach handlers over HTTP/2.
func Listener(l net.Listener, config *tls.Config) net.Listener {
	l = ownListener{l}
	if config == nil {
		return l
	}
	forClient := config.GetConfigForClient
	config = config.Clone()
	config.NextProtos = []string{"http/1.1"}
	if forClient != nil {
		config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			c, err := forClient(hello)
			if c != nil {
				c = c.Clone()
				c.NextProtos = config.NextProtos
			}
			return c, err
		}
	}
	return tls.NewListener(l, config)
}

// own reports whether a request came through a listener of the console.
func own(r *http.Request) bool {
	_, own := r.Context().Value(http.LocalAddrContextKey).(ownAddr)
	return own
}
