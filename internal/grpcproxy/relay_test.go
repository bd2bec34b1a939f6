package grpcproxy

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

func TestMaxRecvBytes_LimitsRanges(t *testing.T) {
	r := newRig(t, func(c *Config) { c.MaxRecvBytes = 1000 })
	c := r.client(r.proxy)
	for range 20 { // the first calls may come before all connections to the member are open
		_, err := c.Put(r.ctx, "k", strings.Repeat("v", 2000))
		require.NoError(t, err)
		_, err = c.Get(r.ctx, "k")
		require.ErrorContains(t, err, "larger than max")
	}
}

func TestRelayStream_AnswersTheRequestsBeforeARefusedOne(t *testing.T) {
	r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
		var request wrapperspb.StringValue
		if err := s.RecvMsg(&request); err != nil {
			return err
		}
		_ = s.RecvMsg(&wrapperspb.StringValue{}) // returns when the proxy has refused the next request
		return s.SendMsg(&request)
	}))
	s, err := r.conn.NewStream(r.ctx, bidi, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
	require.NoError(t, err)
	require.NoError(t, s.SendMsg(wrapperspb.String("before")))
	require.NoError(t, s.SendMsg(wrapperspb.Bytes(make([]byte, defaultMaxSend))))
	var answer wrapperspb.StringValue
	require.NoError(t, s.RecvMsg(&answer))
	require.Equal(t, "before", answer.Value)
	require.Equal(t, codes.ResourceExhausted, status.Code(s.RecvMsg(&answer)))
}

// The member ignores the half-close of such a stream, and would never end it.
func TestRelayStream_FailsAtOnceIfAMethodWithOneRequestGetsARefusedSecond(t *testing.T) {
	r := to(t, fakeMember(t, hangs))
	s, err := r.conn.NewStream(r.ctx, bidi, "/v3electionpb.Election/Observe")
	require.NoError(t, err)
	require.NoError(t, s.SendMsg(wrapperspb.String("name")))
	require.NoError(t, s.SendMsg(wrapperspb.Bytes(make([]byte, defaultMaxSend))))
	require.Equal(t, codes.ResourceExhausted, status.Code(s.RecvMsg(&wrapperspb.StringValue{})))
}

func TestRelayStream_FailsAtOnceIfTheFirstRequestIsRefused(t *testing.T) {
	_, proxy := startProxy(t, fakeMember(t, hangs), func(c *Config) { c.Namespace = "app/" })
	s, err := (&rig{t: t}).dial(proxy).NewStream(t.Context(), bidi, rangeStreamPath)
	require.NoError(t, err)
	require.NoError(t, s.SendMsg(wrapperspb.Int64(1))) // the key has the wrong type
	require.Equal(t, codes.Internal, status.Code(s.RecvMsg(&wrapperspb.StringValue{})))
}

func TestRelay_CancelsTheLargeAnswerOfAnAbandonedRange(t *testing.T) {
	ctx, abandon := context.WithCancel(t.Context())
	defer abandon()
	abandoned, canceled := make(chan struct{}), make(chan struct{})
	r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
		// Only the connections of ask send a user agent.
		if path, _ := grpc.MethodFromServerStream(s); path != rangePath || len(metadata.ValueFromIncomingContext(s.Context(), "user-agent")) > 0 {
			return s.SendMsg(&etcdserverpb.RangeResponse{})
		}
		defer close(canceled)
		abandon()
		select {
		case <-abandoned:
		case <-s.Context().Done():
		}
		_ = s.SendMsg(wrapperspb.Bytes(make([]byte, 1<<20)))
		return hangs(s)
	}))
	for ctx.Err() == nil {
		_ = r.conn.Invoke(ctx, rangePath, &etcdserverpb.RangeRequest{Key: []byte("k")}, &etcdserverpb.RangeResponse{})
	}
	// The proxy reads this call after the cancellation.
	require.NoError(t, r.conn.Invoke(r.ctx, putPath, &etcdserverpb.PutRequest{}, &etcdserverpb.PutResponse{}))
	close(abandoned)
	select {
	case <-canceled:
	case <-time.After(20 * time.Second):
		t.Fatal("the proxy has accepted the answer")
	}
	require.Zero(t, r.p.held.Load())
}

// listRig is a proxy with a namespace, before a member that allows two calls on each connection. The member answers
// a range with its key and a large value.
type listRig struct {
	*rig
	gates chan context.Context // the next call at the member waits until this context ends
}

// newListRig returns when Proxy.express is connected.
func newListRig(t *testing.T) *listRig {
	r := &listRig{gates: make(chan context.Context, 1)}
	var connected atomic.Bool
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r.rig = &rig{t: t, ctx: ctx, member: fakeMember(t, func(s grpc.ServerStream) error {
		select {
		case gate := <-r.gates:
			<-gate.Done()
		default:
		}
		if path, _ := grpc.MethodFromServerStream(s); path == rangePath {
			var request etcdserverpb.RangeRequest
			if err := s.RecvMsg(&request); err != nil {
				return err
			}
			return s.SendMsg(&etcdserverpb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Key: request.Key, Value: make([]byte, 2<<20)}}})
		}
		connected.Store(len(metadata.ValueFromIncomingContext(s.Context(), "user-agent")) == 0) // only ask sends one
		return s.SendMsg(&etcdserverpb.DeleteRangeResponse{})
	}, grpc.MaxConcurrentStreams(2))}
	r.p, r.proxy = startProxy(t, r.member, func(c *Config) { c.Namespace = "app/" })
	r.conn = r.dial(r.proxy)
	for !connected.Load() {
		r.smallCall()
	}
	return r
}

func (r *listRig) smallCall() {
	r.t.Helper()
	require.NoError(r.t, r.conn.Invoke(r.ctx, deletePath, &etcdserverpb.DeleteRangeRequest{}, &etcdserverpb.DeleteRangeResponse{}))
}

// begin sends a request for the key "k", and waits until the member has it. The member answers after release.
func (r *listRig) begin(conn *grpc.ClientConn, path string) (s grpc.ClientStream, release func()) {
	r.t.Helper()
	gate, release := context.WithCancel(r.ctx)
	r.gates <- gate
	s, err := conn.NewStream(r.ctx, unary, path)
	require.NoError(r.t, err)
	require.NoError(r.t, s.SendMsg(&etcdserverpb.RangeRequest{Key: []byte("k")}))
	require.Eventually(r.t, func() bool { return len(r.gates) == 0 }, time.Minute, time.Millisecond)
	return s, release
}

// answer calls release, and waits until the proxy has received or canceled the answer.
func (r *listRig) answer(release func()) {
	r.t.Helper()
	before := r.p.held.Load()
	release()
	require.Eventually(r.t, func() bool { return r.p.held.Load() < before }, time.Minute, time.Millisecond)
}

func (r *listRig) wantList(s grpc.ClientStream) {
	r.t.Helper()
	var res etcdserverpb.RangeResponse
	require.NoError(r.t, s.RecvMsg(&res))
	require.Equal(r.t, "k", string(res.Kvs[0].Key))
}

func TestRelay_RepeatsARangeIfTheConnectionForSmallCallsIsFull(t *testing.T) {
	r := newListRig(t)
	slow := r.dial(r.proxy, grpc.WithStaticStreamWindowSize(64<<10))
	unread, first := r.begin(slow, rangePath)
	waiting, second := r.begin(slow, rangePath)
	r.answer(first)
	r.answer(second) // the client's connection has no room for it
	r.begin(r.conn, putPath)
	r.begin(r.conn, putPath)
	r.wantList(unread)
	r.wantList(waiting)
}

func TestRelay_LargeAnswerDelaysNoOtherCall(t *testing.T) {
	r := newListRig(t)
	list, release := r.begin(r.dial(r.proxy), rangePath)
	func() {
		r.p.recoding.Lock() // the encoding takes long
		defer r.p.recoding.Unlock()
		r.answer(release)
		r.smallCall()
		for _, m := range r.p.server.Stats().Methods {
			require.False(t, m.Path == rangePath && m.SentMsgs > 0, "the large answer was encoded before the small one")
		}
	}()
	r.wantList(list)
}

func TestRelay_LimitsTheQueueOfLargeAnswers(t *testing.T) {
	r := newListRig(t)
	queued, first := r.begin(r.dial(r.proxy), rangePath)
	direct, second := r.begin(r.dial(r.proxy), rangePath)
	r.p.queued.Add(maxQueued - 1)
	func() {
		r.p.recoding.Lock()
		defer r.p.recoding.Unlock()
		r.answer(first)
		r.answer(second)
		r.wantList(direct)
	}()
	r.wantList(queued)
	require.Eventually(t, func() bool { return r.p.queued.Load() == maxQueued-1 }, time.Minute, time.Millisecond)
}

// A client in Rust reads an answer only while the program polls its future.
func TestRelay_UnreadListDelaysNoOtherCall(t *testing.T) {
	r := newRig(t)
	value := strings.Repeat("v", 1<<20)
	for _, key := range []string{"k1", "k2", "k3"} {
		_, err := r.client(r.member).Put(r.ctx, key, value)
		require.NoError(t, err)
	}
	conn := r.dial(r.proxy, grpc.WithInitialWindowSize(64<<10))
	ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
	defer cancel()
	list, err := conn.NewStream(ctx, bidi, rangePath)
	require.NoError(t, err)
	require.NoError(t, list.SendMsg(&etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
	require.NoError(t, list.CloseSend())
	_, err = list.Header()
	require.NoError(t, err)
	require.NoError(t, conn.Invoke(ctx, rangePath, &etcdserverpb.RangeRequest{Key: []byte("a")}, &etcdserverpb.RangeResponse{}))
	var answer etcdserverpb.RangeResponse
	require.NoError(t, list.RecvMsg(&answer))
	require.Len(t, answer.Kvs, 3)
}
