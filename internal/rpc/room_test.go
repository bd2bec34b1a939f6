package rpc

import (
	"context"
	"strings"
	"testing"

	"golang.org/x/net/http2"
)

// Accepted calls reserve space for their replies, up to WriteBuffer. The others are called back
// in order when a reply was sent or a call has ended, and never twice.
func TestReserveReply_CallsWaitersInOrder(t *testing.T) {
	h := start(t, func(o *Options) { o.Limits.WriteBuffer = 1000 })
	p := rawDial(t, h, window(0))
	var calls []*Call
	for i := range uint32(6) {
		p.call(2*i+1, "Keep", "x")
	}
	p.push()
	for range 6 {
		calls = append(calls, <-h.kept)
	}
	var told []int
	ask := func(i int) bool { return calls[i].ReserveReply(800, func() { told = append(told, i) }) }
	for i, want := range []bool{true, true, false, false, false, false} {
		if got := ask(i); got != want {
			t.Fatalf("room for call %d: %v, want %v", i, got, want)
		}
	}
	if !ask(0) {
		t.Error("a repeated reservation was refused")
	}
	look := func(why string, want ...int) {
		t.Helper()
		c := calls[0].conn
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(told) != len(want) {
			t.Fatalf("%s: %v were called, want %v", why, told, want)
		}
		for i := range want {
			if told[i] != want[i] {
				t.Fatalf("%s: %v were called, want %v", why, told, want)
			}
		}
	}
	look("without an answer")
	calls[0].Reply(rawMessage(strings.Repeat("x", 800))) // the peer does not read it
	look("the reply of call 0 uses its reservation")
	calls[1].Fail(5, "there is none")
	look("call 1 has failed, and its space is free", 2)
	p.fr.WriteRSTStream(7, http2.ErrCodeCancel) // call 3, which waits
	p.push()
	eventually(t, "it is over", calls[3].Finished)
	look("call 3 has ended while it waited", 2)
	p.fr.WriteRSTStream(5, http2.ErrCodeCancel) // call 2, which has a reservation
	p.push()
	eventually(t, "it is over", calls[2].Finished)
	look("call 2 has ended, and its space is free", 2, 4)
	p.fr.WriteSettings(window(65535))
	p.push()
	p.wantStatus(1, "0")
	eventually(t, "the writer has sent the reply", func() bool {
		c := calls[0].conn
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(told) == 3
	})
	look("the peer has read a reply", 2, 4, 5)
	calls[4].Reply(rawMessage("x"))
	calls[5].Reply(rawMessage("x"))
	calls[5].Flush()
	p.wantStatus(11, "0")
	look("all calls are answered", 2, 4, 5)
	c := calls[0].conn
	c.mu.Lock()
	if r := c.mu.rooms[mainLane]; r.promised != 0 || len(r.waiting) != 0 {
		t.Errorf("%d bytes are still reserved, and %d calls wait", r.promised, len(r.waiting))
	}
	c.mu.Unlock()
}

// A call that becomes a stream needs no reservation, because streams have a limit of their own.
func TestReserveReply_StreamsNeedNone(t *testing.T) {
	h := start(t, func(o *Options) { o.Limits.WriteBuffer = 1000 })
	p := rawDial(t, h)
	p.call(1, "Keep", "x")
	p.call(3, "Keep", "x")
	p.push()
	let := make(chan struct{})
	for range 2 {
		call := <-h.kept
		if !call.ReserveReply(800, func() { t.Error("there was room") }) {
			t.Fatal("there is no room")
		}
		if !call.Stream(func(context.Context, *Stream) error { <-let; return nil }) {
			t.Fatal("the call is over")
		}
	}
	p.alive(5)
	close(let)
	p.wantStatus(1, "0")
}

// A lane without room holds only its own calls. They run when it has room again, without further input.
func TestReserveReply_LanesAreIndependent(t *testing.T) {
	for full, other := range map[string]string{"Write": "Keep", "Keep": "Write"} {
		t.Run(full, func(t *testing.T) {
			h := start(t, func(o *Options) { o.Limits.WriteBuffer = 1000 })
			p := rawDial(t, h)
			next := func(id uint32) *Call {
				t.Helper()
				call := <-h.kept
				if call.id != id || !call.ReserveReply(2000, nil) {
					t.Fatalf("call %d ran, want call %d with room", call.id, id)
				}
				return call
			}
			p.call(1, full, "x")
			p.push()
			first := next(1)
			p.call(3, full, "x")
			p.call(5, other, "x")
			p.push()
			next(5)
			first.Reply(rawMessage("x"))
			first.Flush()
			next(3)
		})
	}
}
