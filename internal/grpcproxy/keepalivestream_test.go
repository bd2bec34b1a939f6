package grpcproxy

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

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

func TestKeepAliveStream_AnswersTheRequestsBeforeARefusedOne(t *testing.T) {
	t.Parallel()
	const permitted, denied = 1, 2
	r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
		for {
			var request etcdserverpb.LeaseKeepAliveRequest
			if err := s.RecvMsg(&request); err != nil {
				return err
			}
			if request.ID == denied {
				return status.Error(errs.Status(errs.PermissionDenied))
			}
			if err := s.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: request.ID, TTL: 60}); err != nil {
				return err
			}
		}
	}))
	for want, refused := range map[codes.Code]any{
		codes.PermissionDenied: &etcdserverpb.LeaseKeepAliveRequest{ID: denied},
		codes.Internal:         wrapperspb.String("no ID"),
	} {
		t.Run(want.String(), func(t *testing.T) {
			for range 20 {
				s, err := r.conn.NewStream(r.ctx, bidi, keepAlivePath)
				require.NoError(t, err)
				require.NoError(t, s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: permitted}))
				require.NoError(t, s.SendMsg(refused))
				require.EqualValues(t, permitted, nextRenewal(t, s).ID)
				require.Equal(t, want, status.Code(s.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{})))
			}
		})
	}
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
