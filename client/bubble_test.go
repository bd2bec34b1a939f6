package client

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"etcd.alt/internal/dial"
)

// Tests of deadlines and TTLs run in a bubble of testing/synctest. Its clock stands still while a goroutine can run, so a busy
// machine delays nothing. A bubble cannot wait for a network, so these servers and clients are connected through memory.

// near has the listeners of the servers in memory by their addresses, all of which begin with nearHost.
var near struct {
	sync.Mutex
	listeners map[string]*nearListener
	last      int
}

const nearHost = "near-"

// nearAddress is the address of a server in memory, or of a connection to it.
type nearAddress string

func (a nearAddress) Network() string { return "memory" }
func (a nearAddress) String() string  { return string(a) }

type nearListener struct {
	*bufconn.Listener
	at nearAddress
}

type nearConn struct {
	net.Conn
	remote nearAddress
}

func (c nearConn) RemoteAddr() net.Addr { return c.remote }

// nowhere returns a new address without a server.
func nowhere() string {
	near.Lock()
	defer near.Unlock()
	near.last++
	return fmt.Sprintf("%s%d:1", nearHost, near.last)
}

func listenNear(t *testing.T, address string) net.Listener {
	t.Helper()
	l := &nearListener{bufconn.Listen(64 << 10), nearAddress(address)}
	near.Lock()
	defer near.Unlock()
	require.Nil(t, near.listeners[address])
	if near.listeners == nil {
		near.listeners = map[string]*nearListener{}
	}
	near.listeners[address] = l
	return l
}

// startNear is startFake for tests in a bubble.
func startNear(t *testing.T, handle func(c *received) error, options ...grpc.ServerOption) *fake {
	t.Helper()
	return startFakeOn(t, listenNear(t, nowhere()), handle, options...)
}

func (l *nearListener) Addr() net.Addr { return l.at }

func (l *nearListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return nearConn{c, nearAddress(nowhere())}, err
}

func (l *nearListener) Close() error {
	near.Lock()
	defer near.Unlock()
	if near.listeners[l.at.String()] == l {
		delete(near.listeners, l.at.String())
	}
	return l.Listener.Close()
}

// dialNear connects to a server in memory, and to other addresses as clients do.
func dialNear(ctx context.Context, address string) (net.Conn, error) {
	if !strings.HasPrefix(address, nearHost) {
		return dial.Dialer{}.Dial(ctx, address)
	}
	near.Lock()
	l := near.listeners[address]
	near.Unlock()
	if l == nil {
		return nil, &net.OpError{Op: "dial", Net: "memory", Addr: nearAddress(address), Err: syscall.ECONNREFUSED}
	}
	c, err := l.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	return nearConn{c, l.at}, nil
}
