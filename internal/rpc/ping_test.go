package rpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

// busyPing handles a PING that follows DATA and, at once, the PING before. It returns the number of bytes that this adds to the output.
func busyPing(c *Conn, data byte) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.out.wrote, c.pings.last = true, c.s.now()
	before := c.mu.out.backlog()
	c.ackLocked([8]byte{data}, c.pings.last)
	return c.mu.out.backlog() - before
}

func TestPing_OfABusyClientGetsNoWriteOfItsOwn(t *testing.T) {
	h := start(t)
	p := rawDial(t, h)
	p.alive(1)
	c := h.theConn()
	nextAck := func() byte {
		return p.until("an acknowledgement", func(e event) bool { return e.typ == http2.FramePing && e.ack }).data[0]
	}

	require.Zero(t, busyPing(c, 'a'))
	require.EqualValues(t, 'a', nextAck(), "the timer sends it if nothing else is sent")

	require.Zero(t, busyPing(c, 'b'))
	busyPing(c, 'c')
	require.EqualValues(t, 'b', nextAck(), "acknowledgements keep their order")
	require.EqualValues(t, 'c', nextAck())
}
