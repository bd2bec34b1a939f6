package gateway

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sys/unix"

	"etcd.alt/test/member"
)

func TestGateway_UsesTwoDescriptorsForAClient(t *testing.T) {
	const clients = 50
	open := func() int {
		entries, err := os.ReadDir("/proc/self/fd")
		require.NoError(t, err)
		return len(entries)
	}
	a := greeter(t, "a", member.FreeAddress(t))
	gateway := start(t, Options{Endpoints: []string{a.Addr().String()}, RetryDelay: time.Hour})
	before := open()
	for range clients {
		c, err := net.Dial("tcp", gateway)
		require.NoError(t, err)
		defer c.Close()
		fmt.Fprintln(c, "hello")
		_, err = bufio.NewReader(c).ReadString('\n')
		require.NoError(t, err)
	}
	require.LessOrEqual(t, (open()-before)/clients, 4, "the client and the greeter have one each")
}

func TestGateway_QueuesLittleForAClientThatDoesNotRead(t *testing.T) {
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer l.Close()
	accept := func() *net.TCPConn {
		c, err := l.Accept()
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		return c.(*net.TCPConn)
	}
	var forwarding sync.WaitGroup
	t.Cleanup(forwarding.Wait)
	client, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer client.Close()
	g, err := New(Options{Endpoints: []string{l.Addr().String()}, RetryDelay: time.Hour, Logger: zaptest.NewLogger(t)})
	require.NoError(t, err)
	defer g.Close()
	g.dialTimeout = time.Minute
	toClient := accept()
	forwarding.Go(func() { g.forward(toClient) })

	for endpoint, answer := accept(), make([]byte, 1<<20); err == nil; {
		require.NoError(t, endpoint.SetWriteDeadline(time.Now().Add(200*time.Millisecond)))
		_, err = endpoint.Write(answer)
	}
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	raw, err := toClient.SyscallConn()
	require.NoError(t, err)
	var unsent uint32
	require.NoError(t, raw.Control(func(fd uintptr) { unsent, err = unix.IoctlGetUint32(int(fd), unix.SIOCOUTQNSD) }))
	require.NoError(t, err)
	require.LessOrEqual(t, int(unsent), 256<<10)
}
