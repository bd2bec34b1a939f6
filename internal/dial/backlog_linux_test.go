package dial

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials/insecure"

	"etcd.alt/internal/socket"
	"etcd.alt/test/member"
)

// The member reads too little to end the blocked write.
func TestBacklog_SeesProgressWithinAWrite(t *testing.T) {
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	far, err := l.Accept()
	require.NoError(t, err)
	defer far.Close()
	var b Backlog
	conn, _, err := b.Wrap(insecure.NewCredentials()).ClientHandshake(t.Context(), "member", near)
	require.NoError(t, err)
	defer conn.Close()
	go conn.Write(make([]byte, 64<<20)) // ends when conn is closed
	require.Eventually(t, func() bool { return socket.Unacknowledged(near) > 0 }, time.Minute, time.Millisecond)
	c := conn.(*backlogConn)
	// trickle lets the socket show progress, and then ends a call as if a second had passed.
	trickle := func(size int) {
		w := b.conns[c]
		for socket.Unacknowledged(near) == w.unacked {
			_, err = io.CopyN(io.Discard, far, 4<<10)
			require.NoError(t, err)
		}
		w.since = w.since.Add(-leastBlocked)
		b.conns[c] = w
		b.abandon(peerOf(conn), size)
	}

	b.abandon(peerOf(conn), maxAbandoned)
	trickle(0)
	require.False(t, c.ended.Load())
	trickle(maxTrickling)
	require.True(t, c.ended.Load())
}
