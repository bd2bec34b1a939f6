package service

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
)

// The leader commits nothing, and the pending writes have reserved all room for their replies.
func TestAdmit_PendingWritesDelayNoSerializableRead(t *testing.T) {
	key, value := []byte("k"), make([]byte, 100<<10)
	put := &pb.PutRequest{Key: key, PrevKv: true}
	for method, request := range map[string]any{
		"Put":         put,
		"DeleteRange": &pb.DeleteRangeRequest{Key: key, PrevKv: true},
		"Txn":         &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}},
	} {
		t.Run(method, func(t *testing.T) {
			f := newForgetful(t)
			var writers sync.WaitGroup
			defer writers.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			require.NoError(t, f.conn.Invoke(ctx, "/etcdserverpb.KV/Put", &pb.PutRequest{Key: key, Value: value}, &pb.PutResponse{}))
			f.stalled.Store(true)
			for range 20 {
				writers.Go(func() { _ = f.conn.Invoke(ctx, "/etcdserverpb.KV/"+method, request, &pb.PutResponse{}) })
			}
			const admitted = 11 // replies of 100 KiB in 1 MiB, and the one that exceeds it
			require.Eventually(t, func() bool { return f.service.Gauges().ProposalsPending == admitted }, time.Minute, time.Millisecond)

			var got pb.RangeResponse
			require.NoError(t, f.conn.Invoke(ctx, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: key, Serializable: true}, &got))
			require.Equal(t, value, got.Kvs[0].Value)
			require.EqualValues(t, admitted, f.service.Gauges().ProposalsPending)
		})
	}
}
