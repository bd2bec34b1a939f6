package listen

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// secure is a TLS listener that returns connections after their handshakes.
type secure struct {
	net.Listener
	config  *tls.Config
	timeout time.Duration
	refused Refused

	begin  sync.Once // starts routineAccept, in the first Accept
	ctx    context.Context
	cancel context.CancelFunc
	ready  chan net.Conn
	failed chan error // of capacity 1: the error of the listener
	wg     sync.WaitGroup
}

// Secure returns a TLS listener that yields connections only after their handshakes. Handshakes
// run in parallel, each for at most timeout. Failed ones are reported to refused. Close ends the
// running handshakes and waits for them.
func Secure(l net.Listener, config *tls.Config, timeout time.Duration, refused Refused) net.Listener {
	s := &secure{Listener: l, config: config, timeout: timeout, refused: refused, ready: make(chan net.Conn), failed: make(chan error, 1)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Accept implements net.Listener.
func (s *secure) Accept() (net.Conn, error) {
	s.begin.Do(func() { s.wg.Go(s.routineAccept) })
	select {
	case c := <-s.ready:
		return c, nil
	case err := <-s.failed:
		s.failed <- err
		return nil, err
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (s *secure) routineAccept() {
	for {
		c, err := s.Listener.Accept()
		if err != nil {
			s.failed <- err
			return
		}
		s.wg.Go(func() { s.shake(tls.Server(c, s.config)) })
	}
}

// shake does the handshake of a connection and passes it to Accept.
func (s *secure) shake(c *tls.Conn) {
	ctx, cancel := context.WithTimeout(s.ctx, s.timeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		remote, name := c.RemoteAddr(), c.ConnectionState().ServerName
		c.NetConn().Close()
		if s.ctx.Err() == nil {
			s.refused(remote, name, err)
		}
		return
	}
	select {
	case s.ready <- c:
	case <-s.ctx.Done():
		c.NetConn().Close()
	}
}

// Close implements net.Listener.
func (s *secure) Close() error {
	s.begin.Do(func() {}) // no goroutine may start after Wait
	s.cancel()
	err := s.Listener.Close()
	s.wg.Wait()
	return err
}
