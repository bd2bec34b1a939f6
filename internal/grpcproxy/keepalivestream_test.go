package grpcproxy

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

func nextRenewal(t *testing.T, s grpc.ClientStream) *etcdserverpb.LeaseKeepAliveResponse {
	t.Helper()
	res := &etcdserverpb.LeaseKeepAliveResponse{}
	require.NoError(t, s.RecvMsg(res))
	return res
}

func TestKeepAliveStream_AnswersBesideALeaseThatWaits(t *testing.T) {
	t.Parallel()
	const waits, other = 1, 2
	r := to(t, fakeMember(t, func(s grpc.ServerStream) (err error) {
		for err == nil {
			var request etcdserverpb.LeaseKeepAliveRequest
			if err = s.RecvMsg(&request); err == nil && request.ID != waits {
				err = s.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: request.ID, TTL: 60})
			}
		}
		return err
	}))
	s, err := r.conn.NewStream(r.ctx, bidi, keepAlivePath)
	require.NoError(t, err)
	require.NoError(t, s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: waits}))
	for range 2 * mostAtOnce {
		require.NoError(t, s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: other}))
		require.EqualValues(t, other, nextRenewal(t, s).ID)
	}
}

func TestKeepAliveStream_AnswersAllRequestsBeforeItEnds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	s, err := r.conn.NewStream(r.ctx, bidi, keepAlivePath)
	require.NoError(t, err)
	for id := range int64(2 * mostAtOnce) {
		require.NoError(t, s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: id % 7}))
	}
	require.NoError(t, s.CloseSend())
	for range 2 * mostAtOnce {
		require.Zero(t, nextRenewal(t, s).TTL)
	}
	require.ErrorIs(t, s.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{}), io.EOF)
}

// Retries finish in any order.
func TestKeepAliveStream_SendsNoStaleAnswerAndFailsInOrder(t *testing.T) {
	s := &keepAliveStream{}
	first, second, refused := &renewal{stream: s, id: 1}, &renewal{stream: s, number: 1, id: 1}, &renewal{stream: s, number: 2, id: 2}
	s.mu.pending = map[int64][]*renewal{1: {first, second}, 2: {refused}}
	refused.finish(nil, errs.PermissionDenied)
	answers, err := s.take()
	require.NoError(t, err)
	require.Empty(t, answers)
	require.False(t, s.answeredLocked(first))

	second.finish(raw("second"), nil)
	require.True(t, s.answeredLocked(first))
	first.finish(raw("first"), nil)
	answers, err = s.take()
	require.ErrorIs(t, err, errs.PermissionDenied)
	require.Equal(t, []raw{raw("second"), raw("second")}, answers)
}
