package grpcproxy

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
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

func TestRelayStream_FailsAtOnceIfTheFirstRequestIsRefused(t *testing.T) {
	_, proxy := startProxy(t, fakeMember(t, hangs), func(c *Config) { c.Namespace = "app/" })
	s, err := (&rig{t: t}).dial(proxy).NewStream(t.Context(), bidi, rangeStreamPath)
	require.NoError(t, err)
	require.NoError(t, s.SendMsg(wrapperspb.Int64(1))) // the key has the wrong type
	require.Equal(t, codes.Internal, status.Code(s.RecvMsg(&wrapperspb.StringValue{})))
}
