package rpc

import (
	"crypto/tls"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

func TestConnections_ThoseThatTheServerClosesAreReportedOnce(t *testing.T) {
	stall := Limits{WriteStall: 50 * time.Millisecond}
	greet := func(p *rawPeer) {
		p.w.WriteString(http2.ClientPreface)
		p.fr.WriteSettings(window(1 << 30))
		p.fr.WriteWindowUpdate(0, 1<<30)
	}
	cases := map[string]struct {
		limits Limits
		send   func(p *rawPeer)
		want   string
	}{
		"unread stream": {stall, func(p *rawPeer) { greet(p); p.call(1, "Pour", "2000 100000") }, "the client has read nothing for 50ms"},
		"unread response of HTTP/1.1": {stall, func(p *rawPeer) { p.w.WriteString("GET / HTTP/1.1\r\nHost: x\r\n\r\n") },
			"the client has read nothing for 50ms"},
		"unanswered PING": {Limits{KeepaliveInterval: 20 * time.Millisecond, KeepaliveTimeout: 30 * time.Millisecond}, greet,
			"the client has not answered a keepalive PING within 30ms"},
		"DATA on stream 0": {Limits{}, func(p *rawPeer) { greet(p); p.fr.WriteData(0, false, nil) }, "sent GOAWAY with PROTOCOL_ERROR"},
		"large frame":      {Limits{}, func(p *rawPeer) { greet(p); p.w.Write([]byte{0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1}) }, "sent GOAWAY with FRAME_SIZE_ERROR"},
	}
	endless := func(w http.ResponseWriter, _ *http.Request) {
		for b := make([]byte, 64<<10); ; {
			if _, err := w.Write(b); err != nil {
				return
			}
		}
	}
	for name, c := range cases {
		for _, transport := range []string{"plain", "TLS"} {
			t.Run(name+"/"+transport, func(t *testing.T) {
				var refused refusals
				h := localDoor(t, endless, func(o *Options) { o.Limits, o.Refused = c.limits, refused.note })
				if transport == "TLS" {
					h.addr = h.also(t, secureListener(t))
				}
				p := rawConnect(t, h)
				if transport == "TLS" {
					p.nc = tls.Client(p.nc, &tls.Config{InsecureSkipVerify: true})
				}
				c.send(p)
				p.push()
				eventually(t, "the end is reported", func() bool { _, err := refused.last(); return err != nil })
				require.NoError(t, h.Close())
				require.Len(t, refused.errors, 1)
				require.ErrorContains(t, refused.errors[0], c.want)
			})
		}
	}
}

func TestConnections_ThoseThatEndNormallyAreNotReported(t *testing.T) {
	var refused refusals
	h := start(t, func(o *Options) { o.Refused = refused.note })
	p := rawDial(t, h, window(1<<30))
	p.fr.WriteWindowUpdate(0, 1<<30)
	p.call(1, "Pour", "2000 100000")
	p.push()
	eventually(t, "the stream has begun", func() bool { return h.started("Pour") == 1 })
	p.nc.Close()
	eventually(t, "the connection ends", func() bool { return h.Stats().Connections == 0 })
	rawDial(t, h).alive(1)
	require.NoError(t, h.Close())
	require.Empty(t, refused.errors)
}

func TestKeepalive_WaitsAgainAfterAPauseOfTheServer(t *testing.T) {
	const timeout = time.Hour
	h := start(t, func(o *Options) { o.Limits.KeepaliveInterval, o.Limits.KeepaliveTimeout = timeout, timeout })
	rawDial(t, h).alive(1)
	c := h.theConn()
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.s.now()
	closedAfter := func(d time.Duration) bool {
		now += int64(d)
		c.keepaliveLocked(now)
		return c.mu.dead
	}
	require.False(t, closedAfter(2*timeout), "the PING is sent")
	require.False(t, closedAfter(timeout+2*lateTimer), "the timer is late")
	require.False(t, closedAfter(timeout-1))
	require.True(t, closedAfter(1))
}
