package rpc

import (
	"crypto/tls"
	"net"
	"testing"

	"golang.org/x/net/http2"
)

// lossy is a connection that can delay the end of a write, as a lost segment of TCP does.
type lossy struct {
	net.Conn
	loses bool
	lost  []byte
}

func (c *lossy) Write(b []byte) (int, error) {
	if !c.loses {
		return c.Conn.Write(b)
	}
	c.loses, c.lost = false, []byte{b[len(b)-1]}
	_, err := c.Conn.Write(b[:len(b)-1])
	return len(b), err
}

func TestTLS_IncompleteRecordDoesNotDelayEarlierCalls(t *testing.T) {
	running, sent := make(chan struct{}), make(chan struct{})
	h := start(t, func(o *Options) {
		o.Limits.InlineBudget = 1 // one call between two reads
		o.Methods = append(o.Methods, Method{Path: "/test.S/Pause", Inline: func(c *Call) {
			close(running)
			<-sent
			c.Reply(rawMessage(nil))
		}})
	})
	h.addr = h.also(t, secureListener(t))
	p := rawConnect(t, h)
	network := &lossy{Conn: p.nc}
	p.nc = tls.Client(network, &tls.Config{InsecureSkipVerify: true})
	p.fr = http2.NewFramer(&p.w, p.nc)
	p.w.WriteString(http2.ClientPreface)
	p.fr.WriteSettings()
	p.call(1, "Pause", "")
	p.call(3, "Echo", "held")
	p.push()

	<-running
	network.loses = true
	p.call(5, "Echo", "late")
	p.push()
	close(sent)
	eventually(t, "the held call runs", func() bool { return h.hits.Load() == 1 })
	p.wantStatus(3, "0")

	network.Write(network.lost)
	p.wantStatus(5, "0")
	p.alive(7)
}
