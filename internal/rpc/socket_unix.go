//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package rpc

import "syscall"

// rawConn returns the socket below the connection, or nil if it is not accessible.
func (c *Conn) rawConn() syscall.RawConn {
	sc, ok := c.plainConn().(syscall.Conn)
	if !ok {
		return nil
	}
	rc, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	return rc
}

// readable reports, without blocking, whether the socket has input.
func (c *Conn) readable() bool {
	rc := c.rawConn()
	if rc == nil {
		return false
	}
	var n int
	var peekErr error
	rc.Read(func(fd uintptr) bool {
		var b [1]byte
		n, _, peekErr = syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		return true
	})
	return n > 0 && peekErr == nil
}
