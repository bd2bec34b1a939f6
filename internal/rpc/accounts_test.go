package rpc

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// account returns what a connection has counted for open calls and unhandled bytes. It is "" when nothing is left.
func (c *Conn) account() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	in, out := &c.mu.in, &c.mu.out
	left := [...]int{
		c.s.limits.ConnWindow - int(in.window+in.credit), int(in.partial), int(in.grants.bytes), len(c.mu.calls), c.mu.headers,
		out.queued, out.streamed, out.queuedLarge, c.mu.rooms[mainLane].promised + c.mu.rooms[writeLane].promised + c.mu.rooms[largeLane].promised, len(c.mu.deadlines.h),
	}
	if left == [len(left)]int{} {
		return ""
	}
	return fmt.Sprint("window, incomplete, granted, calls, headers, queued, streamed, large, promised, deadlines: ", left)
}

// When all calls have ended, in whatever way, the client may send as much as at first, and nothing is counted for them any more.
func TestConn_EndedCallsLeaveNothing(t *testing.T) {
	h := start(t, func(o *Options) {
		o.Limits = Limits{WriteBuffer: 64 << 10, PartialBytes: 512 << 10, MaxMessage: 150_000, ControlBurst: 1 << 20, PingInterval: 1}
	})
	for seed := range uint64(60) {
		p := rawDial(t, h)
		var c *Conn
		eventually(t, "the connection is open", func() bool { c = h.theConn(); return c != nil })
		go func() { _, _ = io.Copy(io.Discard, p.nc) }()
		p.anything(rand.New(rand.NewPCG(seed, 0)))
		account := ""
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
			if account = c.account(); account == "" {
				break
			}
		}
		if account != "" || h.theConn() != c {
			t.Errorf("seed %d: %s", seed, account)
		}
		p.nc.Close()
		eventually(t, "the connection is closed", func() bool { return h.theConn() == nil })
	}
}

// anything sends calls of all kinds, with data that fits them or not, and resets all of them at the end.
func (p *rawPeer) anything(r *rand.Rand) {
	methods := []string{"Echo", "Size", "Keep", "Write", "Bidi", "Sum", "Pour", "Wait", "Nothing"}
	messages := []string{"", "30000", "300000", "3 30000", string(make([]byte, 100)), string(make([]byte, 20_000)), string(make([]byte, 140_000))}
	next := uint32(1)
	var rest [][]byte // of the messages, by call
	for range 50 + r.IntN(100) {
		what, call := r.IntN(9), 0
		if len(rest) == 0 {
			what = 0
		} else {
			call = r.IntN(len(rest))
		}
		id := uint32(2*call + 1)
		switch what {
		case 0, 1:
			m := message(messages[r.IntN(len(messages))])
			var extra []string
			if r.IntN(4) == 0 {
				extra = append(extra, "grpc-timeout", fmt.Sprint(1+r.IntN(50), "m"))
			}
			if r.IntN(4) == 0 {
				extra = append(extra, "content-length", fmt.Sprint(len(m)-r.IntN(2)))
			}
			if r.IntN(8) == 0 {
				extra = append(extra, "content-type", "text/plain")
			}
			p.headers(next, methods[r.IntN(len(methods))], r.IntN(20) == 0, extra...)
			next, rest = next+2, append(rest, m)
		case 2:
			p.fr.WriteRSTStream(id, http2.ErrCodeCancel)
		case 3:
			p.fr.WriteWindowUpdate(id, 1+uint32(r.IntN(50_000)))
		case 4:
			p.fr.WriteSettings(window(uint32(r.IntN(2) * r.IntN(100_000))))
		case 5, 6:
			p.push()
			time.Sleep(time.Duration(r.IntN(3)) * time.Millisecond)
		default:
			for range 1 + r.IntN(6) {
				m := rest[call]
				n := min(len(m), 1+r.IntN(maxFrame-300))
				p.fr.WriteDataPadded(id, n == len(m) && r.IntN(2) == 0, m[:n], make([]byte, r.IntN(2)*r.IntN(200)))
				if rest[call] = m[n:]; n == len(m) {
					rest[call] = message("one too many")
				}
			}
		}
	}
	for id := uint32(1); id < next; id += 2 {
		p.fr.WriteRSTStream(id, http2.ErrCodeCancel)
	}
	p.push()
}

// A client that sends a second message for a call that waits for its handler gets no larger window for that.
func TestConn_CreditsEachByteOnce(t *testing.T) {
	h := start(t, func(o *Options) { o.Limits.WriteBuffer, o.Limits.PingInterval = 1000, 1 })
	p := rawDial(t, h, window(0))
	p.call(1, "Size", "5000") // fills the buffer for replies
	p.push()
	eventually(t, "the buffer is full", func() bool { return h.theConn() != nil && h.pending() > 1000 })
	for id := uint32(3); id < 23; id += 2 {
		p.headers(id, "Echo", false)
		p.data(id, message("x"), false)
		p.push()
		p.quiet()
		p.data(id, make([]byte, 10_000), false)
	}
	p.fr.WriteRSTStream(1, http2.ErrCodeCancel)
	p.fr.WriteSettings(window(1000))
	p.alive(101)
	account := ""
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if account = h.theConn().account(); account == "" {
			return
		}
	}
	t.Error(account)
}
