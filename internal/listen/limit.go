package listen

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
)

// Refused is called for each refused connection, and must not block. serverName is the name that a TLS client has
// requested, if known.
type Refused func(remote net.Addr, serverName string, err error)

// FullError is the reason for closing a connection because too many are open.
type FullError struct{ Limit int }

// Error implements error.
func (e FullError) Error() string {
	return fmt.Sprintf("too many open connections (limit %d)", e.Limit)
}

// Limit limits the open connections of several listeners together.
type Limit struct {
	Refused Refused // called for connections above the limit

	max  int64
	open atomic.Int64
}

// NewLimit returns a Limit for this number of connections.
func NewLimit(connections int, refused Refused) *Limit {
	return &Limit{max: int64(connections), Refused: refused}
}

// Listener wraps l so that its connections count against the limit. A connection above the limit
// is closed at once.
func (m *Limit) Listener(l net.Listener) net.Listener { return &limited{l, m} }

type limited struct {
	net.Listener
	limit *Limit
}

// Accept implements net.Listener.
func (l *limited) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.limit.open.Add(1) <= l.limit.max {
			return &counted{Conn: c, limit: l.limit}, nil
		}
		l.limit.open.Add(-1)
		remote := c.RemoteAddr()
		c.Close()
		l.limit.Refused(remote, "", FullError{int(l.limit.max)})
	}
}

// counted is a connection that counts against the limit until it is closed.
type counted struct {
	net.Conn
	limit *Limit
	once  sync.Once
}

// NetConn returns the connection below, for socket.Gather.
func (c *counted) NetConn() net.Conn { return c.Conn }

// Close implements net.Conn.
func (c *counted) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() { c.limit.open.Add(-1) })
	return err
}
