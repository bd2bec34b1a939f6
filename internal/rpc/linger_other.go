//go:build !linux

package rpc

// undelivered reports whether the socket is known to have unacknowledged output. Only Linux is asked for that.
func (*Conn) undelivered() bool { return false }
