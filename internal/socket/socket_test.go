package socket

import (
	"bytes"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// pair returns both ends of a TCP connection, each through its Socket.
func pair(t *testing.T) (a, b net.Conn) {
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer l.Close()
	a, err = net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	b, err = l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { a.Close(); b.Close() })
	return Wrap(a), Wrap(b)
}

func TestConn_CarriesMoreThanTheSocketHolds(t *testing.T) {
	a, b := pair(t)
	want := bytes.Repeat([]byte("0123456789abcdef"), 1<<20)
	go func() {
		a.Write(want)
		a.Close()
	}()
	got, err := io.ReadAll(b)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got))
}

func TestConn_KeepsDeadlines(t *testing.T) {
	a, b := pair(t)
	require.NoError(t, b.SetReadDeadline(time.Now().Add(10*time.Millisecond)))
	_, err := b.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.NoError(t, a.SetWriteDeadline(time.Now().Add(10*time.Millisecond)))
	_, err = a.Write(make([]byte, 64<<20))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	b.Close()
	_, err = b.Read(make([]byte, 1))
	require.ErrorIs(t, err, net.ErrClosed)
}

func TestSocket_TriesWithoutWaiting(t *testing.T) {
	a, _ := pair(t)
	s, ok := Of(a.(*conn).TCPConn)
	require.True(t, ok)
	total := 0
	for {
		n, err := s.Try(make([]byte, 1<<20))
		require.NoError(t, err)
		if total += n; n == 0 {
			break
		}
	}
	require.Positive(t, total)
}
