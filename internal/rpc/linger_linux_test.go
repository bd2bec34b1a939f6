package rpc

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

// drainWithUnsentReply drains a connection while most of the reply to stream 3 is in the server's socket.
func drainWithUnsentReply(t *testing.T, h *harness) *rawPeer {
	p := rawDial(t, h, window(1<<30))
	p.fr.WriteWindowUpdate(0, 1<<30)
	p.alive(1)
	require.NoError(t, h.theConn().nc.(*net.TCPConn).SetWriteBuffer(1<<20))
	require.NoError(t, p.nc.(*net.TCPConn).SetReadBuffer(64<<10))
	p.call(3, "Keep", "x")
	p.push()
	kept := <-h.kept
	h.StopAccepting()
	p.finishDrain()
	kept.Reply(make(rawMessage, 300_000))
	kept.Flush()
	return p
}

func TestDrain_DeliversTheLastReplyToASlowClient(t *testing.T) {
	p := drainWithUnsentReply(t, start(t, func(o *Options) { o.Limits.WriteStall = time.Hour }))
	time.Sleep(lingerTime * 3 / 2)
	p.fr.WriteWindowUpdate(0, 1) // a closed socket answers with a reset
	p.push()
	p.until("the trailers", func(e event) bool { return e.typ == http2.FrameHeaders && e.end })
}

// The client cannot answer a PING any more, and an attempt to send one would close the socket.
func TestDrain_KeepaliveDoesNotCutTheLastReply(t *testing.T) {
	h := start(t, func(o *Options) { o.Limits.WriteStall, o.Limits.KeepaliveInterval = time.Hour, 2*lingerTime })
	p := drainWithUnsentReply(t, h)
	for range 6 {
		time.Sleep(lingerTime / 2)
		p.fr.WriteWindowUpdate(0, 1)
		p.push()
	}
	p.until("the trailers", func(e event) bool { return e.typ == http2.FrameHeaders && e.end })
}

func TestDrain_EndsIfTheClientDoesNotRead(t *testing.T) {
	h := start(t, func(o *Options) { o.Limits.WriteStall = 2 * lingerTime })
	drainWithUnsentReply(t, h)
	eventually(t, "the connection is gone", func() bool { return h.theConn() == nil })
}
