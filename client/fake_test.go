package client

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/test/member"
)

// fake is a server that answers all calls with handle, and counts them.
type fake struct {
	t       *testing.T
	address string
	server  *grpc.Server
	handle  func(c *received) error

	mu struct {
		sync.Mutex
		conns    map[string]net.Conn
		received map[string]int // by method
	}
}

// received is one call as the server sees it.
type received struct {
	fake   *fake
	method string
	nth    int // from 1, of this method
	ctx    context.Context
	stream grpc.ServerStream
}

func startFake(t *testing.T, handle func(c *received) error, options ...grpc.ServerOption) *fake {
	t.Helper()
	l, err := net.Listen("tcp", member.FreeAddress(t)) // a test may listen there again
	require.NoError(t, err)
	return startFakeOn(t, l, handle, options...)
}

func startFakeOn(t *testing.T, l net.Listener, handle func(c *received) error, options ...grpc.ServerOption) *fake {
	t.Helper()
	f := &fake{t: t, address: l.Addr().String(), handle: handle}
	f.mu.conns, f.mu.received = map[string]net.Conn{}, map[string]int{}
	f.server = grpc.NewServer(append(options, grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		f.mu.Lock()
		f.mu.received[method]++
		nth := f.mu.received[method]
		f.mu.Unlock()
		return f.serve(&received{fake: f, method: method, nth: nth, ctx: stream.Context(), stream: stream})
	}))...)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.server.Serve(tracked{l, f})
	}()
	t.Cleanup(func() {
		f.server.Stop()
		<-done
	})
	return f
}

// tracked records the connections, so that a test can close them.
type tracked struct {
	net.Listener
	f *fake
}

func (l tracked) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.f.mu.Lock()
		l.f.mu.conns[c.RemoteAddr().String()] = c
		l.f.mu.Unlock()
	}
	return c, err
}

// cut closes all connections of the server.
func (f *fake) cut() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.mu.conns {
		c.Close()
	}
	clear(f.mu.conns)
}

func (f *fake) count(m method) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.received[m.path]
}

// cutOff closes all connections, so that the call gets no answer.
func (c *received) cutOff() error {
	c.fake.cut()
	<-c.ctx.Done()
	return c.ctx.Err()
}

// request reads the request into m.
func (c *received) request(m proto.Message) { must(c.stream.RecvMsg(m)) }

// broken is the panic of a handler whose call cannot go on. The call ends with the error: the client may have ended it before.
type broken struct{ error }

func must(err error) {
	if err != nil {
		panic(broken{err})
	}
}

func (f *fake) serve(c *received) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case broken:
			err = p.error
		default:
			panic(p)
		}
	}()
	return f.handle(c)
}

func (c *received) token() string {
	md, _ := metadata.FromIncomingContext(c.ctx)
	if t := md.Get("token"); len(t) > 0 {
		return t[0]
	}
	return ""
}

func connectTo(t *testing.T, config Config) *Client {
	t.Helper()
	if config.Logger == nil {
		config.Logger = zaptest.NewLogger(t)
	}
	config.DialOptions = append([]grpc.DialOption{grpc.WithContextDialer(dialNear)}, config.DialOptions...)
	c, err := New(within(t, 2*time.Minute), config)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// awaitFailure waits until no endpoint can be reached. From then on, errors of calls have the reason.
func awaitFailure(t *testing.T, c *Client) {
	t.Helper()
	require.Eventually(t, func() bool { return c.conn.GetState() == connectivity.TransientFailure }, time.Minute, time.Millisecond)
}

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func answer(code codes.Code, text string) error { return status.Error(code, text) }

// pause waits for d, or until the call ends.
func (c *received) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.ctx.Done():
	}
}
