package rpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

// finishDrain answers the PING of a drain, and returns the second GOAWAY.
func (p *rawPeer) finishDrain() event {
	p.until("the drain PING", func(e event) bool { return e.typ == http2.FramePing })
	p.fr.WritePing(true, drainPing)
	p.push()
	return p.until("the second GOAWAY", func(e event) bool { return e.typ == http2.FrameGoAway })
}

func TestGoAway_ErrorAfterADrainKeepsTheLastStream(t *testing.T) {
	h := start(t)
	p := rawDial(t, h)
	p.call(1, "Keep", "x")
	p.push()
	<-h.kept
	h.StopAccepting()
	require.EqualValues(t, 1, p.finishDrain().last)
	p.headers(3, "Echo", false)
	p.fr.WriteWindowUpdate(0, maxWindow)
	p.push()
	e := p.until("the third GOAWAY", func(e event) bool { return e.typ == http2.FrameGoAway })
	require.Equal(t, http2.ErrCodeFlowControl, e.code)
	require.EqualValues(t, 1, e.last)
}

func TestGoAway_NoDrainAfterAnError(t *testing.T) {
	h := start(t)
	p := rawDial(t, h)
	p.alive(1)
	h.theConn().goAway(http2.ErrCodeProtocol, "")
	h.StopAccepting()
	p.fr.WritePing(false, [8]byte{}) // ends the read of the connection
	p.push()
	for e, err := p.next(); err == nil; e, err = p.next() {
		if e.typ == http2.FrameGoAway {
			require.EqualValues(t, 1, e.last)
		}
	}
}
