package rpc

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

// uploads is a peer with room for the grants of one and a half of its requests, and for the bytes of almost three.
type uploads struct {
	*rawPeer
	conn    *Conn
	request []byte
}

// firstPiece is the part of a request that is sent with its headers.
const firstPiece = 1000

func newUploads(t *testing.T) uploads {
	h := start(t, func(o *Options) { o.Limits.PartialBytes, o.Limits.PingInterval = 600_000, 1 })
	p := rawDial(t, h, window(1<<30))
	p.fr.WriteWindowUpdate(0, 1<<30)
	p.alive(1)
	return uploads{p, h.theConn(), message(strings.Repeat("w", 200_000))}
}

func (u uploads) begin(id uint32) {
	u.headers(id, "Echo", false)
	u.data(id, u.request[:firstPiece], false)
	u.push()
}

func (u uploads) awaitWindow(id uint32) {
	u.until("a window", func(e event) bool { return e.typ == http2.FrameWindowUpdate && e.id == id })
}

func (u uploads) finish(id uint32) {
	u.data(id, u.request[firstPiece:], true)
	u.push()
	u.wantStatus(id, "0")
}

// The data of the second request blocks that of the first one, as it does in HAProxy.
func TestGrants_AStallOpensAllWindows(t *testing.T) {
	u := newUploads(t)
	u.begin(3)
	u.begin(5)
	u.awaitWindow(5)
	u.finish(5)
	u.headers(7, "Echo", false)
	u.data(7, message(strings.Repeat("w", 90_000))[:firstPiece], false) // it would fit beside the first grant
	u.push()
	u.awaitWindow(7)
	u.finish(3)
	u.conn.mu.Lock()
	defer u.conn.mu.Unlock()
	require.False(t, u.conn.mu.in.grants.stalled, "a later request has prolonged the stall")
}

func TestGrants_WithoutAGrantARequestMayBeRefused(t *testing.T) {
	u := newUploads(t)
	for id := uint32(3); id <= 9; id += 2 {
		u.begin(id)
	}
	u.awaitWindow(9)
	for id := uint32(5); id <= 9; id += 2 {
		u.data(id, u.request[firstPiece:len(u.request)-1], false)
	}
	u.push()
	u.wantStatus(9, "8")
	u.finish(3) // above PartialBytes, but with a grant
}

// The test moves the clock of the check, so a slow machine cannot cause a stall.
func TestGrants_OnlyASilentClientStalls(t *testing.T) {
	for name, c := range map[string]struct {
		silence time.Duration
		window  int64
		stalled bool
	}{
		"silent":        {grantStall, maxFrame, true},
		"slow":          {grantStall - 1, maxFrame, false},
		"closed window": {grantStall, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			u := newUploads(t)
			u.begin(3)
			u.awaitWindow(3)
			sent := u.conn.s.now()
			u.data(3, []byte("w"), false)
			u.quiet()
			u.conn.mu.Lock()
			defer u.conn.mu.Unlock()
			in := &u.conn.mu.in
			require.GreaterOrEqual(t, in.grants.movedAt, sent)
			in.window = c.window
			u.conn.grantLocked(&Call{id: 5}, int64(len(u.request)))
			u.conn.checkGrantsLocked(in.grants.movedAt + int64(c.silence))
			require.Equal(t, c.stalled, len(in.grants.waiting) == 0)
		})
	}
}

// On a slow link, a client may need long for the first pieces of all requests.
func TestGrants_BytesOfAWaitingRequestAreProgress(t *testing.T) {
	u := newUploads(t)
	u.begin(3)
	u.begin(5)
	u.quiet()
	sent := u.conn.s.now()
	u.data(5, []byte("w"), false)
	u.quiet()
	u.conn.mu.Lock()
	defer u.conn.mu.Unlock()
	require.True(t, u.conn.mu.in.grants.movedAt >= sent || u.conn.mu.in.grants.stalled) // a slow machine may have stalled already
}

// Each of these requests needs a window of one more byte.
func TestGrants_SmallOnesDoNotLiftTheLimit(t *testing.T) {
	const calls = 30
	u := newUploads(t)
	request := message(strings.Repeat("w", u.conn.s.limits.StreamWindow-5))
	for id := uint32(3); id < 3+2*calls; id += 2 {
		u.headers(id, "Echo", false)
		u.data(id, request[:5], false)
	}
	for id := uint32(3); id < 3+2*calls; id += 2 {
		u.data(id, request[5:len(request)-1], false)
	}
	u.quiet()
	u.conn.mu.Lock()
	defer u.conn.mu.Unlock()
	require.LessOrEqual(t, int(u.conn.mu.in.partial), u.conn.s.limits.PartialBytes*3/2)
}

// The time in which the client could not send is no part of a stall.
func TestGrants_AReopenedWindowIsProgress(t *testing.T) {
	c := newUploads(t).conn
	c.mu.Lock()
	defer c.mu.Unlock()
	in, before := &c.mu.in, c.s.now()
	in.window = 0
	c.creditLocked(int64(c.s.limits.ConnWindow))
	require.GreaterOrEqual(t, in.grants.movedAt, before)
}

// A reused call could get the window of an earlier stream, because the queue may still refer to it.
func TestGrants_ACallThatHasWaitedIsNotReused(t *testing.T) {
	u := newUploads(t)
	c := &Conn{s: u.conn.s}
	waited, other := c.newCall(), c.newCall()
	c.grantLocked(waited, int64(len(u.request)))
	c.recycle(waited)
	c.recycle(other)
	require.Len(t, c.free, 1)
	require.Same(t, other, c.free[0])
}
