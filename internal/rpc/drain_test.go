package rpc

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The test replaces the drain timer, and fires as soon as the connection has accepted the stream.
func TestDrain_ServesTheStreamThatMeetsTheTimer(t *testing.T) {
	h := start(t)
	for range 100 {
		p := rawDial(t, h)
		p.alive(1)
		c := h.theConn()
		c.drain()
		p.call(3, "Keep", "x")
		p.push()
		within(t, "the stream", func() {
			for fired := false; !fired; {
				c.mu.Lock()
				if fired = c.mu.lastID == 3; fired {
					c.drainLastLocked()
				}
				c.mu.Unlock()
			}
		})
		kept := <-h.kept
		c.mu.Lock()
		closing := c.mu.closing
		c.mu.Unlock()
		require.False(t, closing, "the connection ends with an open call")
		kept.Reply(rawMessage("done"))
		kept.Flush()
		p.wantStatus(3, "0")
		p.nc.Close()
		eventually(t, "the connection is gone", func() bool { return h.theConn() == nil })
	}
}
