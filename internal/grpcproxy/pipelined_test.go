package grpcproxy

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	pb "etcd.alt/api/etcdserverpb"
)

func TestWatch_AnswersTheRequestsBeforeARefusedOne(t *testing.T) {
	for want, refused := range map[codes.Code]any{
		codes.Internal:          wrapperspb.Int64(1),
		codes.ResourceExhausted: wrapperspb.Bytes(make([]byte, defaultMaxSend)),
	} {
		t.Run(want.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScripted(t)
				s.client.ask(watchOf("k"))
				w := s.pending()
				require.NoError(t, s.client.SendMsg(refused))
				synctest.Wait()
				w.send(scriptHead, &pb.WatchResponse{WatchId: w.WatchId, Created: true})
				require.True(t, s.client.next().Created)
				require.Equal(t, want, status.Code(s.client.RecvMsg(&pb.WatchResponse{})))
			})
		})
	}
}

// The client sends all requests before the member has answered the first one.
func TestWatch_ReusesTheIDOfACanceledWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = 7
		s := newScripted(t)
		s.client.ask(&pb.WatchCreateRequest{Key: []byte("old"), WatchId: id})
		cancel := &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}
		require.NoError(t, s.client.SendMsg(&pb.WatchRequest{RequestUnion: cancel}))
		s.client.ask(&pb.WatchCreateRequest{Key: []byte("new"), WatchId: id})
		s.accept()
		require.True(t, s.client.next().Created)
		require.True(t, s.client.next().Canceled)
		require.Equal(t, "new", string(s.accept().Key))
		second := s.client.next()
		require.True(t, second.Created && !second.Canceled && second.WatchId == id, "%v", second)
	})
}
