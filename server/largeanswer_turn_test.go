package server

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	pb "etcd.alt/api/etcdserverpb"
)

// The answers of read-only transactions shrink while these wait for their turns. Meanwhile writes reserve all room for replies, and wait
// for turns, too. All calls are answered: those with a turn do not wait for room.
func TestTxn_ShrunkAnswerDoesNotWaitForRoom(t *testing.T) {
	m := start(t, testConfig(t))
	defer m.Close()
	conn := dial(t, m)
	for _, key := range []string{"a", "b"} {
		for i := range 8 {
			_, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: fmt.Append(nil, key, i), Value: make([]byte, 100<<10)})
			require.NoError(t, err)
		}
	}
	slow, err := grpc.NewClient("passthrough:///"+m.ClientAddresses()[0].String(), grpc.WithTransportCredentials(plain()),
		grpc.WithInitialWindowSize(1<<16))
	require.NoError(t, err)
	defer slow.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var streams []grpc.ClientStream
	const turns = 32 // of a connection
	begin := func(ops ...*pb.RequestOp) {
		for range turns {
			stream, err := slow.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/Txn")
			require.NoError(t, err)
			require.NoError(t, stream.SendMsg(&pb.TxnRequest{Success: ops}))
			streams = append(streams, stream)
		}
		time.Sleep(200 * time.Millisecond) // if the member is slower, the calls take an easier order
	}
	a, b := rangeOp(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}), rangeOp(&pb.RangeRequest{Key: []byte("b"), RangeEnd: []byte("c")})
	begin(a) // these have all turns, because the client does not read yet
	begin(b)
	begin(putOp(&pb.PutRequest{Key: []byte("mark")}), a)
	_, err = call[pb.DeleteRangeResponse](t, conn, "KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("b1"), RangeEnd: []byte("c")})
	require.NoError(t, err)

	answered := make(chan error, len(streams))
	for _, stream := range streams {
		go func() { answered <- stream.RecvMsg(&pb.TxnResponse{}) }()
	}
	for range streams {
		require.NoError(t, <-answered)
	}
}
