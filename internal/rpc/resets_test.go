package rpc

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

// resetAll opens streams with open, runs between, and resets all streams.
func resetAll(t *testing.T, open func(p *rawPeer, id uint32), between func(h *harness, p *rawPeer, n int)) {
	t.Helper()
	const n = 100
	h := start(t, func(o *Options) { o.Limits.ControlBurst, o.Limits.ControlRate = 50, 1 })
	p := rawDial(t, h)
	for i := range uint32(n) {
		open(p, 2*i+1)
	}
	p.push()
	between(h, p, n)
	for i := range uint32(n) {
		p.fr.WriteRSTStream(2*i+1, http2.ErrCodeCancel)
	}
	p.push()
	p.alive(2*n + 1)
}

func TestResets_OldCallsDoNotCount(t *testing.T) {
	resetAll(t, func(p *rawPeer, id uint32) { p.headers(id, "Wait", false) }, func(h *harness, _ *rawPeer, n int) {
		eventually(t, "all calls run", func() bool { return h.hits.Load() == int64(n) })
		<-time.After(youngCall + 50*time.Millisecond)
	})
}

func TestResets_AnsweredStreamsDoNotCount(t *testing.T) {
	resetAll(t, func(p *rawPeer, id uint32) {
		p.headers(id, "Bidi", false)
		p.data(id, message("x"), false)
	}, func(_ *harness, p *rawPeer, n int) {
		for range n {
			p.until("an answer", func(e event) bool { return e.typ == http2.FrameData })
		}
	})
}

func TestResets_WaitingCallsDoNotCount(t *testing.T) {
	for name, open := range map[string]func(p *rawPeer, id uint32){
		"stream with a request": func(p *rawPeer, id uint32) { p.call(id, "Wait", "x") },
		"inline with a request": func(p *rawPeer, id uint32) { p.call(id, "Keep", "x") },
	} {
		t.Run(name, func(t *testing.T) { resetAll(t, open, func(*harness, *rawPeer, int) {}) })
	}
}

func TestResets_EndedCallsDoNotCount(t *testing.T) {
	resetAll(t, func(p *rawPeer, id uint32) { p.call(id, "Echo", "x") }, func(_ *harness, p *rawPeer, n int) {
		for range n {
			p.until("an answer", func(e event) bool { return e.typ == http2.FrameHeaders && e.end })
		}
	})
}

func TestResets_CallsAtTheirDeadlineDoNotCount(t *testing.T) {
	resetAll(t, func(p *rawPeer, id uint32) { p.headers(id, "Wait", false, "grpc-timeout", "400m") }, func(h *harness, _ *rawPeer, n int) {
		eventually(t, "all calls have begun", func() bool { return h.started("Wait") == uint64(n) })
		<-time.After(370 * time.Millisecond)
	})
}

// cancelEarly opens n streams, and resets each before its first message.
func cancelEarly(p *rawPeer, n uint32) {
	for i := range n {
		p.headers(2*i+1, "Wait", false)
		p.fr.WriteRSTStream(2*i+1, http2.ErrCodeCancel)
	}
	p.push()
}

// A load balancer passes the cancellations of all its clients on, over one connection.
func TestResets_ThousandsKeepTheConnection(t *testing.T) {
	const n = 9000
	p := rawDial(t, start(t, func(*Options) {}))
	cancelEarly(p, n)
	p.alive(2*n + 1)
}

func TestResets_RapidOnesAreAFlood(t *testing.T) {
	h := start(t, func(o *Options) { o.Limits.ControlBurst, o.Limits.ControlRate = 20, 1 })
	p := rawDial(t, h)
	cancelEarly(p, 100)
	p.wantGoAway(http2.ErrCodeEnhanceYourCalm, "too_many_control_frames")
	require.LessOrEqual(t, h.hits.Load(), int64(21))
}

func TestResets_MoreThanStreamsAreAFlood(t *testing.T) {
	var refused refusals
	h := start(t, func(o *Options) { o.Limits.ControlBurst, o.Limits.ControlRate, o.Refused = 50, 1, refused.note })
	p := rawDial(t, h)
	p.alive(1)
	for range 100 {
		p.fr.WriteRSTStream(1, http2.ErrCodeCancel)
	}
	p.push()
	p.wantGoAway(http2.ErrCodeEnhanceYourCalm, "too_many_control_frames")
	eventually(t, "the end is reported", func() bool { _, err := refused.last(); return errors.Is(err, calmDown("too_many_control_frames")) })
}

// A bucket is full after ten seconds, whatever its rate.
func TestBucket_FillsWithTime(t *testing.T) {
	s := &Server{epoch: time.Now().Add(-10 * time.Second)}
	for _, rate := range []int{1, 1000, 1e9} {
		b := newBucket(5, rate, 0)
		for i := range 10 { // five at first, and five that came since
			if !b.take(s) {
				t.Errorf("rate %d: take %d was refused", rate, i+1)
			}
		}
	}
}

// A reset drops the body. The gateway would run an empty body as an empty request.
func TestWeb_TheBodyOfAResetRequestIsNotEmpty(t *testing.T) {
	const n = 50
	empty := make(chan bool, n)
	p := rawDial(t, localDoor(t, func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		empty <- err == nil && len(body) == 0
	}))
	for i := range uint32(n) {
		id := 2*i + 1
		p.request(id, ":path", "/grant")
		p.data(id, []byte(`{"TTL":600}`), true)
		require.NoError(t, p.fr.WriteRSTStream(id, http2.ErrCodeCancel))
		p.push()
		require.False(t, <-empty)
	}
}

// After it has cancelled a call, Netty answers each frame of the reply with another reset.
func TestResets_ForLateFramesDoNotCount(t *testing.T) {
	for name, request := range map[string][2]string{"reply": {"Echo", "x"}, "long reply": {"Echo", string(make([]byte, maxFrame))}, "error": {"Unknown", "x"}} {
		t.Run(name, func(t *testing.T) {
			const n = 100
			p := rawDial(t, start(t, func(o *Options) { o.Limits.ControlBurst, o.Limits.ControlRate = 20, 1 }))
			p.fr.WriteWindowUpdate(0, 1<<30)
			var late []uint32
			for id := uint32(1); id < 2*n; id += 2 {
				p.call(id, request[0], request[1])
				p.push()
				p.until("the end of the answer", func(e event) bool {
					if e.typ == http2.FrameHeaders || e.typ == http2.FrameData {
						late = append(late, e.id)
					}
					return e.id == id && e.end
				})
			}
			for id := uint32(1); id < 2*n; id += 2 {
				p.fr.WriteRSTStream(id, http2.ErrCodeCancel)
			}
			for _, id := range late {
				p.fr.WriteRSTStream(id, http2.ErrCodeStreamClosed)
			}
			p.push()
			p.alive(2*n + 1)
		})
	}
}
