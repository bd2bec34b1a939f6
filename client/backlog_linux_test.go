package client

import (
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// trickling reads about 400 KB a second from each connection that it accepts.
type trickling struct {
	net.Listener
	readers *sync.WaitGroup
}

func (l trickling) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.readers.Go(func() {
		for range time.Tick(20 * time.Millisecond) {
			if _, err := io.CopyN(io.Discard, conn, 8<<10); err != nil {
				return
			}
		}
	})
	return conn, conn.(*net.TCPConn).SetReadBuffer(64 << 10)
}

// On such a link, one write to the socket blocks for seconds.
func TestCall_KeepsASlowConnection(t *testing.T) {
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)
	member.Deaf(t, trickling{l, &readers})
	c, value := connectTo(t, Config{Endpoints: []string{l.Addr().String()}}), strings.Repeat("v", 1<<20)
	const waiting = 8
	ended := make(chan error, waiting)
	for range waiting {
		go func() {
			_, err := c.Put(t.Context(), "k", value)
			ended <- err
		}()
	}
	for range 100 {
		_, err := c.Put(within(t, 25*time.Millisecond), "k", value)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
	require.Empty(t, ended)
}
