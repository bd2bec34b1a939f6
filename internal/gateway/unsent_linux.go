package gateway

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent limits the bytes that wait in the socket of a client. Bytes in flight do not count, so it does not limit
// the rate of a long link.
const maxUnsent = 128 << 10

// limitUnsent makes the progress of a slow client visible to its member, which ends calls that make none. Without the
// limit, the send buffer grows to megabytes, and a blocked write continues only when a third of it is free.
// If the kernel refuses the option, the connection works without it.
func limitUnsent(c net.Conn) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
		})
	}
}
