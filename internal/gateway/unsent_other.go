//go:build !linux

package gateway

import "net"

// limitUnsent has an effect on Linux only.
func limitUnsent(net.Conn) {}
