//go:build !linux

package dial

import (
	"syscall"
	"time"
)

// limitRetransmission does nothing: the system's own limit applies.
func limitRetransmission(syscall.RawConn, time.Duration) error { return nil }
