package peer

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOutgoing_WrittenMessagesMakeRoomBeforeTheirBatchEnds(t *testing.T) {
	a, b := start(t, 1, listen(t)), start(t, 2, listen(t))
	introduce(t, a, b)
	near, far := net.Pipe()
	out := newOutgoing(a.link(2), streamMsgApp, near)
	m := appOf(1, 2, 3, 1, 1, 1<<20)
	fill := func() (n int) {
		for out.queue.push(m) {
			n++
		}
		return n
	}
	require.Greater(t, fill(), 68, "the appends in flight and one more batch")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		out.routineWrite(nil)
	}()
	defer func() {
		out.close()
		<-ended
	}()
	_, err := io.CopyN(io.Discard, far, 11<<20) // ten messages and a part of the next
	require.NoError(t, err)
	require.Equal(t, 10, fill())
}
