package peer

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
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

// A follower behind a link of 1 Mbit/s got 16 MB for 3 MB of entries.
func TestOutgoing_DropsCopiesOfAnUnwrittenAppend(t *testing.T) {
	a, b := start(t, 1, listen(t)), start(t, 2, listen(t))
	introduce(t, a, b)
	first := func() *raftpb.Message { return appOf(1, 2, 3, 1, 2, flushAt) }
	for name, c := range map[string]struct {
		change  func(m *raftpb.Message)
		written bool // the stream has written the first append
		queued  int
	}{
		"copy":             {func(*raftpb.Message) {}, false, 1},
		"fewer entries":    {func(m *raftpb.Message) { m.Entries = m.Entries[:1] }, false, 1},
		"more entries":     {func(m *raftpb.Message) { m.Entries = append(m.Entries, m.Entries[0]) }, false, 2},
		"no entries":       {func(m *raftpb.Message) { m.Entries = nil }, false, 2},
		"other index":      {func(m *raftpb.Message) { *m.Index++ }, false, 2},
		"other term":       {func(m *raftpb.Message) { *m.Term++ }, false, 2},
		"original written": {func(*raftpb.Message) {}, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLink(a.link(2).t, 2, nil, false)
			out := newOutgoing(l, streamMsgApp, nil)
			out.conn = io.Discard
			require.True(t, l.attach(streamMsgApp, out))
			require.True(t, l.send(first()))
			if c.written {
				items, _ := out.queue.take(nil)
				_, err := out.write(items)
				require.NoError(t, err)
			}
			second := first()
			c.change(second)
			require.True(t, l.send(second))
			items, _ := out.queue.take(nil)
			require.Len(t, items, c.queued)
		})
	}
}

// Behind nginx, a put of 5 KB at a follower took 1.7 s.
func TestHead_TurnsOffTheBufferOfNginx(t *testing.T) {
	res, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(head(http.Header{}))), nil)
	require.NoError(t, err)
	require.Equal(t, "no", res.Header.Get("X-Accel-Buffering"))
}
