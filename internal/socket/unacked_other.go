//go:build !linux

package socket

import "net"

// Unacknowledged returns 0. Only Linux is asked for the output in a socket that the other host has not acknowledged.
func Unacknowledged(net.Conn) int { return 0 }
