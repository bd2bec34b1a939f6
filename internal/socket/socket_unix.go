//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package socket

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// Socket is the socket of a connection. One goroutine may read at a time, and one may write. The deadlines of the
// connection apply.
type Socket struct {
	rc      syscall.RawConn
	in, out transfer
}

// transfer is one read or write.
type transfer struct {
	fn    func(fd uintptr) bool // created once: a closure per call would allocate
	b     []byte
	n     int
	err   error
	waits bool // the call blocks until the socket is ready
}

func (t *transfer) init(call func(fd int, b []byte) (int, error)) {
	t.fn = func(fd uintptr) bool {
		for {
			if t.n, t.err = call(int(fd), t.b); t.err != syscall.EINTR {
				return t.err != syscall.EAGAIN || !t.waits
			}
		}
	}
}

func (t *transfer) run(through func(func(uintptr) bool) error, b []byte, waits bool) (int, error) {
	t.b, t.n, t.err, t.waits = b, 0, nil, waits
	err := through(t.fn)
	t.b = nil
	if err == nil {
		err = t.err
	}
	return max(t.n, 0), err
}

// Of returns the socket of a TCP or Unix connection. ok is false for other connections, such as those with TLS, because the bytes on the
// socket differ from those that the connection reads and writes.
func Of(nc net.Conn) (s *Socket, ok bool) {
	var sc syscall.Conn
	switch t := nc.(type) {
	case *net.TCPConn:
		sc = t
	case *net.UnixConn:
		sc = t
	default:
		return nil, false
	}
	rc, err := sc.SyscallConn()
	if err != nil {
		return nil, false
	}
	s = &Socket{rc: rc}
	s.in.init(read)
	s.out.init(write)
	return s, true
}

// Try writes as much as the socket accepts at once.
func (s *Socket) Try(b []byte) (int, error) {
	n, err := s.out.run(s.rc.Write, b, false)
	if err == syscall.EAGAIN {
		err = nil
	}
	return n, err
}

// Read waits for input. It implements io.Reader.
func (s *Socket) Read(b []byte) (int, error) {
	n, err := s.in.run(s.rc.Read, b, true)
	if n == 0 && err == nil && len(b) > 0 {
		return 0, io.EOF
	}
	return n, named("read", err)
}

// Write waits until all bytes are written. It implements io.Writer.
func (s *Socket) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = s.out.run(s.rc.Write, b[written:], true)
		written += n
	}
	return written, named("write", err)
}

// named adds the name of the system call that has failed.
func named(call string, err error) error {
	if number, ok := err.(syscall.Errno); ok {
		return &net.OpError{Op: call, Net: "socket", Err: os.NewSyscallError(call, number)}
	}
	return err
}

// conn is a TCP connection that is read and written through its Socket.
type conn struct {
	*net.TCPConn
	socket *Socket
	// writing keeps the records of TLS in order. A read of crypto/tls may write, too: an alert, or the answer to a key update.
	writing struct {
		sync.Mutex
		held *[]byte // see hold; nil if Write sends at once
	}
}

// Wrap returns a TCP connection that uses its Socket, and any other connection unchanged.
func Wrap(nc net.Conn) net.Conn {
	t, ok := nc.(*net.TCPConn)
	if !ok {
		return nc
	}
	s, ok := Of(t)
	if !ok {
		return nc
	}
	return &conn{TCPConn: t, socket: s}
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) { return c.socket.Read(b) }

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if held := c.writing.held; held != nil {
		*held = append(*held, b...)
		return len(b), nil
	}
	return c.socket.Write(b)
}
