// Package listen has listeners that survive errors of accept(2), limit the number of open
// connections, and run TLS handshakes in parallel.
package listen

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

const minPause, maxPause = 5 * time.Millisecond, time.Second

// steady is a listener that retries Accept until it is closed.
type steady struct {
	net.Listener
	logger *zap.Logger
	once   sync.Once
	closed chan struct{}
	logged atomic.Pointer[time.Time] // when the last line was logged
}

// Steady returns l with an Accept that tries again after every error, with a growing pause, until the listener is
// closed. Retrying is useful because accept(2) also reports network errors and temporary errors, such as ENOBUFS,
// that need not affect the next connection.
func Steady(l net.Listener, logger *zap.Logger) net.Listener {
	return &steady{Listener: l, logger: logger, closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (s *steady) Accept() (net.Conn, error) {
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		c, err := s.Listener.Accept()
		if err == nil || errors.Is(err, net.ErrClosed) {
			return c, err
		}
		select {
		case <-s.closed:
			return nil, net.ErrClosed
		default:
		}
		if last := s.logged.Load(); last == nil || time.Since(*last) >= time.Second {
			s.logged.Store(new(time.Now()))
			s.logger.Warn("accept failed; retrying", zap.Stringer("address", s.Addr()), zap.Error(err))
		}
		wait := time.NewTimer(pause)
		select {
		case <-wait.C:
		case <-s.closed:
			wait.Stop()
			return nil, net.ErrClosed
		}
	}
}

// Close implements net.Listener.
func (s *steady) Close() error {
	s.once.Do(func() { close(s.closed) })
	return s.Listener.Close()
}
