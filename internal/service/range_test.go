package service

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
)

func TestRange_LinearizableWaitsForTheLeader(t *testing.T) {
	f := newForgetful(t)
	f.alone.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	get := func(serializable bool) error {
		return f.conn.Invoke(ctx, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("k"), Serializable: serializable}, &pb.RangeResponse{})
	}
	answer := make(chan error, 1)
	go func() { answer <- get(false) }()
	require.Eventually(t, func() bool { return f.ignored.Load() > 0 || len(answer) > 0 }, time.Minute, time.Millisecond)
	require.NoError(t, get(true))
	cancel()
	require.Equal(t, codes.Canceled, status.Code(<-answer), "the get was answered without a barrier")
}
