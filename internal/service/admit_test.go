package service

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/errs"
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
				writers.Go(func() { _ = f.conn.Invoke(ctx, "/etcdserverpb.KV/"+method, request, &emptypb.Empty{}) })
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

// Small requests with ignore_value may write much. They count also if their clients have left.
func TestAdmit_LimitsPendingCopies(t *testing.T) {
	key, value := []byte("k"), make([]byte, 1<<20-1<<10)
	put := &pb.PutRequest{Key: key, IgnoreValue: true}
	for method, request := range map[string]any{
		"Put": put,
		"Txn": &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}},
	} {
		t.Run(method, func(t *testing.T) {
			f := newForgetful(t)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			write := func(ctx context.Context) error {
				return f.conn.Invoke(ctx, "/etcdserverpb.KV/"+method, request, &emptypb.Empty{})
			}
			store := func() error {
				return f.conn.Invoke(ctx, "/etcdserverpb.KV/Put", &pb.PutRequest{Key: key, Value: value}, &pb.PutResponse{})
			}
			require.NoError(t, store())
			f.stalled.Store(true)
			var writers sync.WaitGroup
			impatient, leave := context.WithCancel(ctx)
			const admitted = 256
			for range admitted {
				writers.Go(func() { _ = write(impatient) })
			}
			require.Eventually(t, func() bool { return f.dropped.Load() == admitted }, time.Minute, time.Millisecond)
			leave()
			writers.Wait()
			f.stalled.Store(false)
			require.ErrorContains(t, write(ctx), errs.TooManyRequests.Error())
			require.NoError(t, store(), "a write that copies nothing")

			f.alone.Store(true)
			require.Eventually(t, func() bool { f.replica.Tick(); return f.service.Gauges().ProposalsPending == 0 }, time.Minute, time.Millisecond)
			require.ErrorContains(t, write(ctx), errs.TooManyRequests.Error(), "the writes have timed out, but may be committed")
			f.alone.Store(false)
			require.Eventually(t, func() bool { f.replica.Tick(); return f.service.pending.copies.total.Load() == 0 }, time.Minute, time.Millisecond)
			require.NoError(t, write(ctx))
			require.Zero(t, f.service.pending.copies.total.Load())
		})
	}
}
