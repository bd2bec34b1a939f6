package service

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "etcd.alt/api/etcdserverpb"
)

func TestReads_LinearizableOnesWaitForTheLeader(t *testing.T) {
	for method, request := range map[string]func(*pb.RangeRequest) any{
		"Range": func(r *pb.RangeRequest) any { return r },
		"Txn": func(r *pb.RangeRequest) any {
			return &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: r}}}}
		},
	} {
		t.Run(method, func(t *testing.T) {
			f := newForgetful(t)
			f.alone.Store(true)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			get := func(serializable bool) error {
				return f.conn.Invoke(ctx, "/etcdserverpb.KV/"+method, request(&pb.RangeRequest{Key: []byte("k"), Serializable: serializable}), &emptypb.Empty{})
			}
			answer := make(chan error, 1)
			go func() { answer <- get(false) }()
			require.Eventually(t, func() bool { return f.ignored.Load() > 0 || len(answer) > 0 }, time.Minute, time.Millisecond)
			require.NoError(t, get(true))
			cancel()
			require.Equal(t, codes.Canceled, status.Code(<-answer), "the read was answered without a barrier")
		})
	}
}
