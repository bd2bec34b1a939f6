package socket

import "net"

// listener applies Wrap to accepted connections.
type listener struct{ net.Listener }

// Listener returns a listener that wraps its TCP connections, so that they read and write through a Socket.
func Listener(l net.Listener) net.Listener { return listener{l} }

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Wrap(c), nil
}
