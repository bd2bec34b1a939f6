//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package socket

import (
	"io"
	"net"
	"time"
)

// Socket is the socket of a connection. This platform has none that can be written without blocking.
type Socket struct{ net.Conn }

// Of returns no socket.
func Of(net.Conn) (s *Socket, ok bool) { return nil, false }

// Try writes nothing.
func (*Socket) Try([]byte) (int, error) { return 0, nil }

// Wrap returns the connection unchanged.
func Wrap(nc net.Conn) net.Conn { return nc }

// Gather returns no writer.
func Gather(net.Conn, time.Duration) (w io.Writer, ok bool) { return nil, false }
