package rpc

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

func TestPadding_DoesNotUseUpTheWindowOfAStream(t *testing.T) {
	const piece, pad = 1000, 255
	p := rawDial(t, start(t))
	p.headers(1, "Echo", false)
	room := Limits{}.withDefaults().StreamWindow
	await := func(n int) {
		for p.push(); room < n; {
			room += int(p.until("a window", func(e event) bool { return e.typ == http2.FrameWindowUpdate && e.id == 1 }).incr)
		}
		room -= n
	}
	rest := message(strings.Repeat("x", 2*room))
	for ; len(rest) > 2*piece; rest = rest[piece:] {
		await(1 + piece + pad)
		require.NoError(t, p.fr.WriteDataPadded(1, false, rest[:piece], make([]byte, pad)))
	}
	await(len(rest))
	p.data(1, rest, true)
	p.push()
	p.until("the echo", func(e event) bool { return e.typ == http2.FrameData && e.id == 1 })
}
