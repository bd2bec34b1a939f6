package rpc

import (
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

const unreadBytes = 2 << 20

// dialWithSmallWindows returns a peer that takes only the first kilobyte of each reply.
func dialWithSmallWindows(t *testing.T) (*harness, *rawPeer) {
	h := start(t)
	p := rawDial(t, h, window(1000))
	p.fr.WriteWindowUpdate(0, 1<<30)
	return h, p
}

// readLarge lets the server send the rest of a reply.
func (p *rawPeer) readLarge(id uint32) {
	p.t.Helper()
	p.fr.WriteWindowUpdate(id, unreadBytes)
	p.push()
	p.wantStatus(id, "0")
}

// wantHeld sends a call, and checks that its handler does not run.
func (p *rawPeer) wantHeld(h *harness, id uint32) {
	p.t.Helper()
	p.call(id, "Keep", "x")
	p.quiet()
	require.Empty(p.t, h.kept)
}

func TestLargeLane_OneUnreadReplyDelaysNoCall(t *testing.T) {
	h, p := dialWithSmallWindows(t)
	p.call(1, "Size", strconv.Itoa(unreadBytes))
	p.alive(3)
	p.call(5, "Size", strconv.Itoa(unreadBytes)) // without a reservation, this one counts for all lanes
	p.push()
	p.until("its first bytes", func(e event) bool { return e.id == 5 && e.typ == http2.FrameData })
	p.wantHeld(h, 7)
	p.readLarge(5)
	require.EqualValues(t, 7, (<-h.kept).id)
}

func TestLargeLane_FewReservationsDelayNoCall(t *testing.T) {
	h, p := dialWithSmallWindows(t)
	id := uint32(1)
	keep := func() *Call {
		p.call(id, "Keep", "x")
		p.push()
		id += 2
		return <-h.kept
	}
	first := keep()
	require.True(t, first.ReserveReply(unreadBytes, nil))
	first.Reply(rawMessage(make([]byte, unreadBytes)))
	first.Flush()
	p.until("its first bytes", func(e event) bool { return e.typ == http2.FrameData })
	var admitted atomic.Int32
	for range mostLargeWaiting + 1 {
		small := keep()
		require.True(t, small.ReserveReply(1000, nil))
		require.False(t, keep().ReserveReply(unreadBytes, func() { admitted.Add(1) }))
	}
	p.wantHeld(h, id)
	require.Zero(t, admitted.Load())
	p.readLarge(1)
	require.Equal(t, id, (<-h.kept).id)
	require.EqualValues(t, 1, admitted.Load())
}

func TestLargeLane_AResetAdmitsTheWaitersOfAllLanes(t *testing.T) {
	h, p := dialWithSmallWindows(t)
	p.call(1, "Size", strconv.Itoa(unreadBytes))
	var calls []*Call
	for i := range uint32(mostLargeWaiting + 2) {
		p.call(2*i+3, "Keep", "x")
		p.push()
		calls = append(calls, <-h.kept)
	}
	p.until("its first bytes", func(e event) bool { return e.typ == http2.FrameData })
	p.quiet()
	var admitted atomic.Int32
	for _, call := range calls[1:] {
		require.False(t, call.ReserveReply(unreadBytes, func() { admitted.Add(1) }))
	}
	require.False(t, calls[0].ReserveReply(1000, func() { admitted.Add(1) }))
	p.fr.WriteRSTStream(1, http2.ErrCodeCancel)
	p.push()
	eventually(t, "a large and the small call have room", func() bool { return admitted.Load() == 2 })
}
