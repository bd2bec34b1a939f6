package dial

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitRetransmission makes the kernel end a connection if sent data stays unacknowledged for the given time.
func limitRetransmission(c syscall.RawConn, limit time.Duration) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds())) // some sandboxes lack the option
	})
}
