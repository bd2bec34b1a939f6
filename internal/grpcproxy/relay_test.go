package grpcproxy

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"etcd.alt/api/etcdserverpb"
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
