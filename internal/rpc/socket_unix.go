//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package rpc

import (
	"crypto/tls"
	"syscall"
)

// readable reports, without blocking, whether the socket has input.
func (c *Conn) readable() bool {
	nc := c.nc
	if t, ok := nc.(*tls.Conn); ok {
		nc = t.NetConn()
	}
	if r, ok := nc.(*rewound); ok {
		nc = r.Conn
	}
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return false
	}
	rc, err := sc.SyscallConn()
	if err != nil {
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
