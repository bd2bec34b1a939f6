package client_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/naming/endpoints"
	"etcd.alt/client/naming/resolver"
	"etcd.alt/test/member"
)

// The tests of the packages in client/naming are here, because a test program with a member is large.

func nextUpdates(t *testing.T, w endpoints.WatchChannel) []endpoints.Update {
	t.Helper()
	select {
	case updates, ok := <-w:
		require.True(t, ok, "the channel is closed")
		all := make([]endpoints.Update, len(updates))
		for i, u := range updates {
			all[i] = *u
		}
		return all
	case <-time.After(time.Minute):
		require.FailNow(t, "no update")
		return nil
	}
}

func TestEndpoints_AddListWatchDelete(t *testing.T) {
	c, ctx := open(t)
	m, err := endpoints.NewManager(c, "svc")
	require.NoError(t, err)
	early, err := m.NewWatchChannel(ctx)
	require.NoError(t, err)
	require.Empty(t, nextUpdates(t, early))

	a := endpoints.Endpoint{Addr: "10.0.0.1:1", Metadata: map[string]any{"zone": "x"}}
	b := endpoints.Endpoint{Addr: "10.0.0.2:1"}
	require.NoError(t, m.AddEndpoint(ctx, "svc/a", a))
	require.Equal(t, []endpoints.Update{{Key: "svc/a", Endpoint: a}}, nextUpdates(t, early))
	res, err := c.Get(ctx, "svc/a")
	require.NoError(t, err)
	require.JSONEq(t, `{"Op":0,"Addr":"10.0.0.1:1","Metadata":{"zone":"x"}}`, string(res.Kvs[0].Value))

	// What other programs write: an endpoint by hand, a key that is none, and another service.
	for key, value := range map[string]string{"svc/b": `{"Addr":"10.0.0.2:1"}`, "svc/README": "hello", "svc2/a": `{"Addr":"x"}`} {
		_, err := c.Put(ctx, key, value)
		require.NoError(t, err)
	}
	list, err := m.List(ctx)
	require.NoError(t, err)
	require.Equal(t, endpoints.Key2EndpointMap{"svc/a": a, "svc/b": b}, list)
	require.Equal(t, []endpoints.Update{{Key: "svc/b", Endpoint: b}}, nextUpdates(t, early))
	late, err := m.NewWatchChannel(ctx)
	require.NoError(t, err)
	require.ElementsMatch(t, []endpoints.Update{{Key: "svc/a", Endpoint: a}, {Key: "svc/b", Endpoint: b}}, nextUpdates(t, late))

	lease, err := c.Grant(ctx, 60)
	require.NoError(t, err)
	require.NoError(t, m.Update(ctx, []*endpoints.UpdateWithOpts{
		endpoints.NewDeleteUpdateOpts("svc/a"),
		endpoints.NewAddUpdateOpts("svc/c", a, client.WithLease(client.LeaseID(lease.ID))),
	}))
	require.Equal(t, []endpoints.Update{{Op: endpoints.Delete, Key: "svc/a"}, {Key: "svc/c", Endpoint: a}}, nextUpdates(t, late))
	_, err = c.Revoke(ctx, client.LeaseID(lease.ID))
	require.NoError(t, err)
	require.Equal(t, []endpoints.Update{{Op: endpoints.Delete, Key: "svc/c"}}, nextUpdates(t, late))

	require.ErrorContains(t, m.AddEndpoint(ctx, "svc2/x", a), `the key "svc2/x" does not begin with "svc/"`)
	require.ErrorContains(t, m.AddEndpoint(ctx, "svc/x", endpoints.Endpoint{Metadata: func() {}}), `encode the metadata of "svc/x"`)
	_, err = endpoints.NewManager(c, "")
	require.ErrorContains(t, err, "the target is empty")
}

// A slow reader gets the last change of each key, and does not block Close.
func TestEndpoints_SlowReader(t *testing.T) {
	c, ctx := open(t)
	m, err := endpoints.NewManager(c, "svc")
	require.NoError(t, err)
	w, err := m.NewWatchChannel(ctx)
	require.NoError(t, err)
	for _, addr := range []string{"1", "2", "3"} {
		require.NoError(t, m.AddEndpoint(ctx, "svc/a", endpoints.Endpoint{Addr: addr}))
		require.NoError(t, m.AddEndpoint(ctx, "svc/b", endpoints.Endpoint{Addr: addr}))
		require.NoError(t, m.DeleteEndpoint(ctx, "svc/b"))
	}
	all := map[string]endpoints.Update{}
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		for _, u := range nextUpdates(t, w) {
			if all[u.Key] = u; u.Op == endpoints.Delete {
				delete(all, u.Key)
			}
		}
		assert.Equal(collect, map[string]endpoints.Update{"svc/a": {Key: "svc/a", Endpoint: endpoints.Endpoint{Addr: "3"}}}, all)
	}, time.Minute, time.Millisecond)
	require.NoError(t, m.AddEndpoint(ctx, "svc/a", endpoints.Endpoint{Addr: "4"}))
	require.NoError(t, c.Close())
	for range w {
		// Close has closed the channel, so the loop ends.
	}
	_, err = m.NewWatchChannel(ctx)
	require.ErrorIs(t, err, client.ErrClosed)
}

// cuts breaks all streams of a client, and holds new ones back until resume.
type cuts struct {
	mu   sync.Mutex
	open []context.CancelFunc
	held chan struct{} // closed by resume; nil while streams may be opened
}

type cutStream struct {
	grpc.ClientStream
	ctx    context.Context
	parent context.Context
}

func (s cutStream) RecvMsg(m any) error {
	return asCut(s.ctx, s.parent, s.ClientStream.RecvMsg(m))
}

// asCut returns err as the client sees it if the connection is lost. A cut cancels the context of the
// stream, but not its parent.
func asCut(stream, parent context.Context, err error) error {
	if err != nil && stream.Err() != nil && parent.Err() == nil {
		return status.Error(codes.Unavailable, "the connection was cut")
	}
	return err
}

func (c *cuts) intercept(parent context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, cancel := context.WithCancel(parent)
	for held := c.add(cancel); held != nil; held = c.add(cancel) {
		select {
		case <-held:
		case <-parent.Done(): // the test has failed
			cancel()
			return nil, parent.Err()
		}
	}
	s, err := next(ctx, desc, conn, method, options...)
	return cutStream{s, ctx, parent}, asCut(ctx, parent, err) // it may be cut before it is open
}

// add adds a stream, unless it must wait until held is closed.
func (c *cuts) add(cancel context.CancelFunc) (held chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held == nil {
		c.open = append(c.open, cancel)
	}
	return c.held
}

func (c *cuts) cut() (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cancel := range c.open {
		cancel()
	}
	held := make(chan struct{})
	c.open, c.held = nil, held
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.held = nil
		close(held)
	}
}

// If the history was compacted while the connection was lost, the watch delivers the difference.
func TestEndpoints_WatchAfterCompaction(t *testing.T) {
	c, ctx := open(t)
	m, err := endpoints.NewManager(c, "svc")
	require.NoError(t, err)
	for _, key := range []string{"svc/a", "svc/b"} {
		require.NoError(t, m.AddEndpoint(ctx, key, endpoints.Endpoint{Addr: key}))
	}
	connection := &cuts{}
	old, err := c.Get(ctx, "svc/", client.WithPrefix())
	require.NoError(t, err)
	lagging := func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if r, ok := req.(*etcdserverpb.RangeRequest); ok && r.Serializable {
			proto.Merge(res.(proto.Message), old)
			return nil
		}
		return next(ctx, method, req, res, conn, options...)
	}
	far, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(connection.intercept), grpc.WithUnaryInterceptor(lagging)}})
	require.NoError(t, err)
	defer far.Close()
	reader, err := endpoints.NewManager(far, "svc")
	require.NoError(t, err)
	w, err := reader.NewWatchChannel(ctx)
	require.NoError(t, err)
	require.Len(t, nextUpdates(t, w), 2)
	require.NoError(t, m.AddEndpoint(ctx, "svc/b", endpoints.Endpoint{Addr: "live"}))
	require.Len(t, nextUpdates(t, w), 1)

	resume := connection.cut()
	require.NoError(t, m.DeleteEndpoint(ctx, "svc/a"))
	require.NoError(t, m.AddEndpoint(ctx, "svc/b", endpoints.Endpoint{Addr: "new"}))
	res, err := c.Get(ctx, "svc/b")
	require.NoError(t, err)
	_, err = c.Compact(ctx, res.Header.Revision)
	require.NoError(t, err)
	resume()
	require.ElementsMatch(t, []endpoints.Update{{Op: endpoints.Delete, Key: "svc/a"}, {Key: "svc/b", Endpoint: endpoints.Endpoint{Addr: "new"}}}, nextUpdates(t, w))
	require.NoError(t, m.DeleteEndpoint(ctx, "svc/b"))
	require.Equal(t, []endpoints.Update{{Op: endpoints.Delete, Key: "svc/b"}}, nextUpdates(t, w))
}

// echo runs a gRPC server that answers every call, until the end of the test.
func echo(t *testing.T) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
			return err
		}
		return stream.SendMsg(&emptypb.Empty{})
	}))
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Stop()
		require.NoError(t, <-done)
	})
	return l.Addr().String()
}

func TestResolver_FollowsTheEndpoints(t *testing.T) {
	c, ctx := open(t)
	builder, err := resolver.NewBuilder(c)
	require.NoError(t, err)
	conn, err := grpc.NewClient("etcd:///shop/cart", grpc.WithResolvers(builder), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`))
	require.NoError(t, err)
	defer conn.Close()
	call := func() (string, error) {
		var from peer.Peer
		if err := conn.Invoke(ctx, "/test.Echo/Call", &emptypb.Empty{}, &emptypb.Empty{}, grpc.Peer(&from)); err != nil {
			return "", err
		}
		return from.Addr.String(), nil
	}
	_, err = call()
	require.Equal(t, codes.Unavailable, status.Code(err), "a service without endpoints fails at once: %v", err)

	target, err := endpoints.NewManager(c, "shop/cart")
	require.NoError(t, err)
	first, second := echo(t), echo(t)
	requireReached := func(want ...string) {
		t.Helper()
		require.Eventually(t, func() bool {
			seen := map[string]bool{}
			for range 2 * len(want) {
				if address, err := call(); err == nil {
					seen[address] = true
				}
			}
			for _, one := range want {
				if !seen[one] {
					return false
				}
			}
			return len(seen) == len(want)
		}, time.Minute, 5*time.Millisecond)
	}
	require.NoError(t, target.AddEndpoint(ctx, "shop/cart/1", endpoints.Endpoint{Addr: first}))
	requireReached(first)
	require.NoError(t, target.AddEndpoint(ctx, "shop/cart/2", endpoints.Endpoint{Addr: second}))
	requireReached(first, second)
	require.NoError(t, target.DeleteEndpoint(ctx, "shop/cart/1"))
	requireReached(second)

	// Without etcd the connection keeps its addresses.
	require.NoError(t, c.Close())
	requireReached(second)
}
