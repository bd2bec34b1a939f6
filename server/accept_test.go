//go:build unix

package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/test/member"
)

// If a member has no file descriptor left for a connection, it continues, and accepts the
// connection when there is one.
func TestAccept_GoesOnAfterEMFILE(t *testing.T) {
	c := testConfig(t)
	c.ListenMetricsURLs = mustURLs("http://" + member.FreeAddress(t))
	core, lines := observer.New(zapcore.WarnLevel)
	m, err := Start(t.Context(), c, zap.New(core))
	require.NoError(t, err)
	defer m.Close()
	for _, l := range []net.Listener{m.listeners.clients[0], m.listeners.peers[0], m.listeners.metrics[0]} {
		fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
		require.NoError(t, err)
		lines.TakeAll()
		var was syscall.Rlimit
		require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was))
		none := was
		none.Cur = 3 // all descriptors below are in use
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &none))
		to := netip.MustParseAddrPort(l.Addr().String())
		err = syscall.Connect(fd, &syscall.SockaddrInet4{Port: int(to.Port()), Addr: to.Addr().As4()})
		for began := time.Now(); lines.FilterMessage("accept failed; retrying").Len() == 0 && time.Since(began) < time.Minute; {
			time.Sleep(time.Millisecond)
		}
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was))
		require.NoError(t, err)
		failed := lines.FilterMessage("accept failed; retrying").All()
		require.NotEmpty(t, failed)
		require.Contains(t, failed[0].ContextMap()["error"], "too many open files")

		f := os.NewFile(uintptr(fd), "")
		conn, err := net.FileConn(f)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		_, err = io.WriteString(conn, "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
		require.NoError(t, err)
		_, err = http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err, "%s", l.Addr())
		require.NoError(t, conn.Close())
	}
	require.NoError(t, put(t, dial(t, m), "a", 1))
}

// Each listener has SO_REUSEADDR, so that a member can start again at once.
func TestSocketReuseAddress_IsAlwaysSet(t *testing.T) {
	for _, given := range []bool{true, false} {
		c := testConfig(t)
		c.SocketReuseAddress, c.SocketReusePort = given, given
		l, err := openURL(c.ListenClientURLs[0], c)
		require.NoError(t, err)
		raw, err := l.(*net.TCPListener).SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) {
			set, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR)
			require.NoError(t, err)
			require.NotZero(t, set)
		}))
		require.NoError(t, l.Close())
	}
}
