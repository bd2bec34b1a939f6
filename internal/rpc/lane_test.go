package rpc

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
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

// Writes wait for a majority, and the client repeats a large one with a short timeout.
func TestHeldCalls_ReturnTheirWindowWhenTheyEnd(t *testing.T) {
	h := start(t)
	cc := dial(t, h)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	waiting.Go(func() { _, _ = call(t.Context(), cc, "Write", "x") })
	first := <-h.kept
	defer first.Flush()
	defer first.Reply(rawMessage("x"))
	require.True(t, first.ReserveReply(2<<20, nil))
	for range 10 {
		short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		_, err := call(short, cc, "Write", strings.Repeat("v", 1<<20))
		cancel()
		require.Equal(t, codes.DeadlineExceeded, status.Code(err))
	}
	_, err := call(ctx, cc, "Echo", strings.Repeat("v", 1<<20))
	require.NoError(t, err)
	require.Empty(t, h.kept)
}

// A JSON response ends and releases its reservation. Its window is closed, so the connection writes nothing.
func TestHeldCalls_RunWhenAReservationIsReleased(t *testing.T) {
	finish := make(chan struct{})
	h := localDoor(t, func(w http.ResponseWriter, r *http.Request) {
		r.Context().Value(callKey{}).(*Call).ReserveReply(2<<20, nil)
		_, _ = w.Write(make([]byte, 2*webBuffer))
		select {
		case <-finish:
		case <-r.Context().Done():
		}
	})
	p := rawDial(t, h, window(0))
	p.request(1, ":method", "GET")
	p.push()
	p.until("the headers", func(e event) bool { return e.id == 1 && e.typ == http2.FrameHeaders })
	p.wantHeld(h, 3)
	close(finish)
	eventually(t, "the held call runs", func() bool { return len(h.kept) == 1 })
}
