//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package socket

import (
	"cmp"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// Gather returns a writer for a TLS connection that passes many records to the kernel at once. crypto/tls itself makes
// one system call for each record. A write fails if the socket accepts no byte for the duration stall, and the caller must
// then close nc. The writer sets the write deadline of nc. One goroutine at a time may use it.
//
// ok is false unless nc has finished a TLS handshake over a result of Wrap. Connections between the two need a method NetConn.
func Gather(nc net.Conn, stall time.Duration) (w io.Writer, ok bool) {
	secure, ok := nc.(*tls.Conn)
	if !ok || !secure.ConnectionState().HandshakeComplete {
		return nil, false
	}
	for {
		switch c := nc.(type) {
		case *conn:
			return &gatherer{secure, c, stall}, true
		case interface{ NetConn() net.Conn }:
			nc = c.NetConn()
		default:
			return nil, false
		}
	}
}

type gatherer struct {
	secure *tls.Conn
	below  *conn
	stall  time.Duration
}

// gatherBuffers has the buffers for records, so that an idle connection needs none.
var gatherBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Write implements io.Writer.
func (g *gatherer) Write(b []byte) (written int, err error) {
	records := gatherBuffers.Get().(*[]byte)
	defer gatherBuffers.Put(records)
	for piece := range slices.Chunk(b, GatherBytes) {
		g.below.hold(records)
		_, err := g.secure.Write(piece)
		if err := cmp.Or(err, g.below.release(g.stall)); err != nil {
			return written, err
		}
		written += len(piece)
	}
	return written, nil
}

// hold makes Write append to buffer instead of sending, until release.
func (c *conn) hold(buffer *[]byte) {
	c.writing.Lock()
	defer c.writing.Unlock()
	*buffer = (*buffer)[:0]
	c.writing.held = buffer
}

// release sends the bytes that were written since hold. It fails after the duration stall without progress.
func (c *conn) release(stall time.Duration) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	rest := *c.writing.held
	c.writing.held = nil
	_, err := retrier{c.socket, c, stall}.Write(rest)
	return err
}
