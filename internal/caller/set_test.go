package caller

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"

	"etcd.alt/test/member"
)

// reluctant is a listener that closes its first connections.
type reluctant struct {
	net.Listener
	left atomic.Int32
}

func (r *reluctant) Accept() (net.Conn, error) {
	for {
		c, err := r.Listener.Accept()
		if err != nil || r.left.Add(-1) < 0 {
			return c, err
		}
		c.Close()
	}
}

func TestSet_LogsAnOutageOnce(t *testing.T) {
	l, err := member.Listen()
	require.NoError(t, err)
	listener := &reluctant{Listener: l}
	listener.left.Store(3)
	server := grpc.NewServer()
	go server.Serve(listener)
	defer server.Stop()

	core, lines := observer.New(zap.InfoLevel)
	s := New(nil, Keepalive{}, zap.New(core))
	defer s.Close()
	s.SetTargets([]Target{{Address: l.Addr().String(), Name: "member"}})
	require.Eventually(t, func() bool { return lines.FilterMessage("connected to member again").Len() == 1 }, time.Minute, time.Millisecond)
	require.Equal(t, 2, lines.Len())
	require.Equal(t, "failed to connect to member", lines.All()[0].Message)
}
