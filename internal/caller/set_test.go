package caller

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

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

func TestSet_LogsTheFirstTLSErrorOfAnOutage(t *testing.T) {
	l, err := member.Listen()
	require.NoError(t, err)
	listener := &reluctant{Listener: l}
	listener.left.Store(1)
	secure, err := credentials.NewServerTLSFromFile(member.Certificate(t))
	require.NoError(t, err)
	server := grpc.NewServer(grpc.Creds(secure))
	go server.Serve(listener)
	defer server.Stop()

	core, lines := observer.New(zap.DebugLevel)
	s := New(func() *tls.Config { return &tls.Config{RootCAs: x509.NewCertPool()} }, Keepalive{}, zap.New(core))
	defer s.Close()
	s.SetTargets([]Target{{Address: l.Addr().String(), Name: l.Addr().String()}})
	require.Eventually(t, func() bool { return lines.Len() >= 4 }, time.Minute, time.Millisecond)
	warnings := lines.FilterLevelExact(zap.WarnLevel).All()
	require.Len(t, warnings, 2)
	require.Contains(t, warnings[1].ContextMap()["error"], "x509")
}
