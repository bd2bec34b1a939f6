package rpc

import (
	"context"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// offering serves a stream with a handler that passes the stream on and waits until it is
// stopped.
func offering(t *testing.T) (*harness, chan *Stream) {
	given := make(chan *Stream, 10)
	h := start(t, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Offer", Stream: func(ctx context.Context, s *Stream) error {
			given <- s
			for {
				if _, err := s.Recv(); err == io.EOF {
					return nil
				} else if err != nil {
					return err
				}
			}
		}})
	})
	return h, given
}

// Messages are accepted while less than the budget waits for the peer, and are sent when its
// window opens.
func TestOfferStaysWithinItsBudget(t *testing.T) {
	h, given := offering(t)
	p := rawDial(t, h, window(0))
	p.headers(1, "Offer", false)
	p.push()
	s := <-given
	one := message(strings.Repeat("x", 95)) // 100 bytes
	taken := 0
	for s.Offer(append(append([]byte(nil), one...), one...), 2, 1000) {
		taken++
	}
	if taken != 5 {
		t.Errorf("%d pairs of 200 bytes were taken, want 5", taken)
	}
	var ready atomic.Int32
	if s.Writable(500, func() { ready.Add(1) }) || !s.Writable(1000, func() { t.Error("there was room") }) {
		t.Error("Writable has reported space for 500 bytes while 1000 wait")
	}
	s.Flush()
	p.fr.WriteWindowUpdate(1, 499)
	p.push()
	got := 0
	for got < 499 {
		got += len(p.until("data", func(e event) bool { return e.typ == http2.FrameData }).data)
	}
	if ready.Load() != 0 {
		t.Error("the callback ran before there was space")
	}
	if !s.Offer(one, 1, 600) && s.Offer(one, 1, 601) {
		p.fr.WriteWindowUpdate(1, 501+100)
	} else {
		t.Error("501 bytes wait: 100 more are within a budget of 601, but not of 600")
	}
	p.push()
	for got < 1100 {
		got += len(p.until("data", func(e event) bool { return e.typ == http2.FrameData }).data)
	}
	if got != 1100 || ready.Load() != 1 {
		t.Errorf("%d bytes came, and the callback ran %d times", got, ready.Load())
	}
	s.StopRecv()
	p.wantStatus(1, "0")
}

// A message larger than the budget is accepted if there is any space, and no other beside it.
// So a stream of large messages holds one of them.
func TestOfferOfLargeMessages(t *testing.T) {
	h, given := offering(t)
	p := rawDial(t, h, window(0))
	p.headers(1, "Offer", false)
	p.push()
	s := <-given
	large := message(strings.Repeat("x", 5000))
	if !s.Offer(message(strings.Repeat("x", 395)), 1, 800) || !s.Writable(400, func() { t.Error("there was room") }) {
		t.Error("no space, although only half of the budget is in use")
	}
	if !s.Offer(large, 1, 800) {
		t.Error("a large message was refused, although there was space")
	}
	if s.Offer(large, 1, 800) || s.Offer(message("x"), 1, 800) {
		t.Error("a message was accepted beside one that is larger than the budget")
	}
	s.StopRecv()
}

// An idle connection releases its buffers after large replies, and allocates new ones when it
// goes on.
func TestIdleConnection_ReleasesItsBuffers(t *testing.T) {
	h, given := offering(t)
	p := rawDial(t, h, window(1<<30))
	p.fr.WriteWindowUpdate(0, 1<<30)
	p.headers(1, "Offer", false)
	p.push()
	s := <-given
	c, o := s.call.conn, &s.call.conn.mu.out
	large := message(strings.Repeat("x", 10_000))
	// send uses the buffers, and returns with the lock, before the connection has checked them.
	send := func() {
		for range 20 {
			if !s.Offer(large, 1, 1<<20) {
				t.Fatal("there was room")
			}
			s.Flush()
			for got := 0; got < len(large); {
				got += len(p.until("data", func(e event) bool { return e.typ == http2.FrameData }).data)
			}
			for c.mu.Lock(); o.backlog() > 0; c.mu.Lock() { // the reply may arrive before its write has returned
				c.mu.Unlock()
				runtime.Gosched()
			}
			if o.busy {
				return
			}
			c.mu.Unlock()
		}
		t.Fatal("the buffers do not count as used")
	}
	holds := func() int { return cap(o.out) + cap(o.buf) + cap(o.sending) }
	send()
	if holds() < len(large) || o.large == 0 {
		t.Errorf("buffers of %d bytes, with a check at %d", holds(), o.large)
	}
	c.giveBackLocked(o.large - 1)
	c.giveBackLocked(o.large)
	if holds() < len(large) {
		t.Error("buffers in use were released")
	}
	c.giveBackLocked(o.large)
	if holds() != 0 || o.large != 0 {
		t.Errorf("unused buffers of %d bytes are kept", holds())
	}
	c.mu.Unlock()
	send()
	if o.large == 0 {
		t.Error("the buffers have no check any more")
	}
	c.mu.Unlock()
	s.StopRecv()
	p.wantStatus(1, "0")
}

// Callbacks that wait for space are called when the call ends. Offers to a call that has ended
// are dropped.
func TestOfferToACallThatEnds(t *testing.T) {
	h, given := offering(t)
	p := rawDial(t, h, window(0))
	p.headers(1, "Offer", false)
	p.push()
	s := <-given
	if !s.Offer(message("x"), 1, 1) || s.Offer(message("x"), 1, 1) {
		t.Error("a budget of one byte takes one message")
	}
	ready := make(chan struct{})
	if s.Writable(0, func() { close(ready) }) {
		t.Error("there is room")
	}
	p.fr.WriteRSTStream(1, http2.ErrCodeCancel)
	p.push()
	within(t, "ready", func() { <-ready })
	if !s.Offer(message("x"), 1, 1) || !s.Writable(0, nil) {
		t.Error("a call that has ended blocks its sender")
	}
	p.fr.WriteSettings(window(65535))
	p.alive(3)
}

// With open windows an offered message is sent at once, in order, and other calls of the
// connection go on.
func TestOfferGoesOutInOrder(t *testing.T) {
	h, given := offering(t)
	p := rawDial(t, h)
	p.headers(1, "Offer", false)
	p.push()
	s := <-given
	var want strings.Builder
	for i := range 40 {
		m := message(strings.Repeat(string(rune('a'+i%26)), 1+i*37%2000))
		if !s.Offer(m, 1, 1<<20) {
			t.Fatal("there was room")
		}
		want.Write(m)
		s.Flush()
	}
	var got strings.Builder
	for got.Len() < want.Len() {
		got.WriteString(p.until("data", func(e event) bool { return e.typ == http2.FrameData }).data)
	}
	if got.String() != want.String() {
		t.Error("messages came out of order")
	}
	p.alive(3)
	for _, m := range h.Stats().Methods {
		if m.Path == "/test.S/Offer" && (m.SentMsgs != 40 || m.SentBytes != uint64(want.Len()-5*40)) {
			t.Errorf("counted as %d messages of %d bytes", m.SentMsgs, m.SentBytes)
		}
	}
}

// Messages above bulkSize leave connReserve of the client's connection window to other calls, also if a part of them was written
// directly, or if they follow a small message.
func TestOffer_LeavesTheReserve(t *testing.T) {
	h, given := offering(t)
	for _, c := range []struct {
		sizes  []int
		opened uint32 // by the client at the end
	}{
		{sizes: []int{30_000, 32_000}},
		{sizes: []int{maxFrame, maxFrame, maxFrame, maxFrame, 40_000}, opened: 30_000},
	} {
		p := rawDial(t, h, window(1<<30))
		p.headers(1, "Offer", false)
		p.push()
		s := <-given
		for _, n := range c.sizes {
			if !s.Offer(message(strings.Repeat("x", n-5)), 1, 1<<20) {
				t.Fatal("there was room")
			}
			s.Flush()
		}
		if c.opened > 0 {
			p.fr.WriteWindowUpdate(0, c.opened)
		}
		p.alive(3)
		conn := s.call.conn
		conn.mu.Lock()
		if o := &conn.mu.out; o.window < connReserve-int64(len(message("alive"))) && !o.reserveOff {
			t.Errorf("%v: %d bytes are left of the window", c.sizes, o.window)
		}
		conn.mu.Unlock()
		s.StopRecv()
	}
}

// StopRecv wakes a handler that waits for a message, and drops the queued ones.
func TestStopRecv(t *testing.T) {
	h, given := offering(t)
	p := rawDial(t, h)
	p.headers(1, "Offer", false)
	p.push()
	s := <-given
	time.AfterFunc(time.Millisecond, s.StopRecv)
	p.wantStatus(1, "0")
	p.alive(3)
}

// Between a WINDOW_UPDATE and the next write, a stream has both queued bytes and an open window.
func TestOffer_DoesNotOvertakeQueuedBytes(t *testing.T) {
	first, second := message("first"), message("second")
	h := start(t, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Two", Stream: func(_ context.Context, s *Stream) error {
			c := s.Conn()
			s.Offer(first, 1, 1000)
			c.mu.Lock()
			s.call.sendWindow = 1000 // without a turn in the ring, so the bytes stay queued
			c.mu.Unlock()
			s.Offer(second, 1, 1000)
			return nil
		}})
	})
	p := rawDial(t, h, window(0))
	p.call(1, "Two", "x")
	p.push()
	got := p.until("DATA", func(e event) bool { return e.typ == http2.FrameData }).data
	if want := string(first) + string(second); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSinceDrained_CountsFromAPartOfAMessage(t *testing.T) {
	h, given := offering(t)
	p := rawDial(t, h, window(0))
	p.headers(1, "Offer", false)
	p.push()
	s := <-given
	s.Offer(message(strings.Repeat("x", 1000)), 1, 0)
	s.Flush()
	opened := time.Now()
	if waited := time.Since(opened); s.SinceDrained() <= waited {
		t.Error("bytes have left the queue of a stream with a closed window")
	}
	p.fr.WriteWindowUpdate(1, 10)
	p.push()
	p.until("data", func(e event) bool { return e.typ == http2.FrameData })
	if s.SinceDrained() > time.Since(opened) {
		t.Error("the first bytes of the message have not counted")
	}
}
