package web

import (
	"cmp"
	"errors"
	"net"
	"sync"
	"time"
)

// maxHeld limits the bytes that a heldConn collects: a frame, and the pongs for a client that pings but does not read.
const maxHeld = maxFrame + 64<<10

var errUnreadPongs = errors.New("the client does not read its pongs")

// heldConn is the connection below a WebSocket. The library closes a socket if a pong waits for five seconds, and a
// slow client needs longer for one frame. So frames are sent outside the library, and pongs are queued behind them.
type heldConn struct {
	net.Conn
	mu   sync.Mutex
	held []byte
	sent chan struct{} // closed when send returns; nil outside send
}

// Write implements net.Conn. It does not block during send.
func (c *heldConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sent == nil {
		return c.Conn.Write(b)
	}
	if len(c.held)+len(b) > maxHeld {
		return 0, errUnreadPongs
	}
	c.held = append(c.held, b...)
	return len(b), nil
}

// send calls write, and then blocks until the written bytes are sent. One goroutine at a time may call it.
func (c *heldConn) send(write func() error) error {
	c.mu.Lock()
	c.sent = make(chan struct{})
	c.mu.Unlock()
	failure := write() // a closing frame may be held even after a failure
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	for len(c.held) > 0 && err == nil {
		b := c.held
		c.held = nil
		c.mu.Unlock()
		_, err = c.Conn.Write(b)
		c.mu.Lock()
	}
	close(c.sent)
	c.held, c.sent = nil, nil
	if err != nil {
		_ = c.Conn.Close() // nothing may follow an incomplete frame
	}
	return cmp.Or(failure, err)
}

// Close implements net.Conn. It waits up to farewell for held bytes, which may end with the closing frame.
func (c *heldConn) Close() error {
	defer time.AfterFunc(farewell, func() { _ = c.Conn.Close() }).Stop()
	c.mu.Lock()
	sent := c.sent
	c.mu.Unlock()
	if sent != nil {
		<-sent
	}
	return c.Conn.Close()
}
