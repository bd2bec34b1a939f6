package rpc

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/socket"
	"etcd.alt/test/member"
)

func TestWeb_SlowReaderGetsTheWholeResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const piece, pieces = 100, 500
		s, err := NewServer(Options{Web: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, piece*pieces)) })})
		require.NoError(t, err)
		defer s.Close()
		here, there := net.Pipe()
		defer here.Close()
		require.True(t, s.web.hand(there, bufio.NewReader(there), nil))
		io.WriteString(here, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		for range pieces {
			time.Sleep(time.Second)
			_, err := io.ReadFull(here, make([]byte, piece))
			require.NoError(t, err)
		}
	})
}

func TestWeb_CloseInterruptsAWriteOverTLS(t *testing.T) {
	hijacked := make(chan net.Conn, 1)
	h := localDoor(t, func(w http.ResponseWriter, _ *http.Request) {
		c, _, _ := http.NewResponseController(w).Hijack()
		hijacked <- c
		c.Write(make([]byte, 64<<20))
	}, func(o *Options) { o.Limits.WriteStall = time.Hour })
	cert, pool := selfSigned(t)
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	address := h.also(t, tls.NewListener(socket.Listener(l), &tls.Config{Certificates: []tls.Certificate{cert}}))
	client, err := tls.Dial("tcp", address, &tls.Config{RootCAs: pool, ServerName: "test"})
	require.NoError(t, err)
	defer client.Close()
	io.WriteString(client, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	c := <-hijacked
	time.Sleep(50 * time.Millisecond) // usually enough to fill the socket
	within(t, "Close", func() { c.Close() })
}
