package rpc

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"net"

	"etcd.alt/internal/socket"
)

// ServeOptionalTLS does the same as ServeOnly for a plain listener on which clients may also use TLS.
// The first byte of each connection decides.
func (s *Server) ServeOptionalTLS(l net.Listener, protocols Protocols, config *tls.Config) error {
	return s.accept(l, port{protocols, config})
}

// recordHandshake is the first byte of every TLS connection. No HTTP request begins with it.
const recordHandshake = 0x16

// upgrade returns a TLS connection over nc if the client begins with a handshake, and otherwise nc. In the
// first case the result takes the place of nc, in br and among the pending connections.
func (s *Server) upgrade(nc net.Conn, br *bufio.Reader, config *tls.Config) net.Conn {
	if first, err := br.Peek(1); err != nil || first[0] != recordHandshake {
		return nc
	}
	ahead, _ := br.Peek(br.Buffered())
	secure := tls.Server(&rewound{socket.Wrap(nc), bytes.Clone(ahead)}, config)
	br.Reset(secure)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.pending, nc)
	s.mu.pending[secure] = true
	return secure
}

// rewound is a connection that first returns the bytes that upgrade has read from it.
type rewound struct {
	net.Conn
	ahead []byte
}

// NetConn returns the connection below, for socket.Gather.
func (c *rewound) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn.
func (c *rewound) Read(p []byte) (int, error) {
	if len(c.ahead) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.ahead)
	c.ahead = c.ahead[n:]
	return n, nil
}
