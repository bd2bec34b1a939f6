package rpc

import "golang.org/x/sys/unix"

// undelivered reports whether the socket has output that the client's host has not acknowledged.
func (c *Conn) undelivered() bool {
	rc := c.rawConn()
	if rc == nil {
		return false
	}
	var n uint32
	var err error
	rc.Control(func(fd uintptr) { n, err = unix.IoctlGetUint32(int(fd), unix.SIOCOUTQ) })
	return n > 0 && err == nil
}
