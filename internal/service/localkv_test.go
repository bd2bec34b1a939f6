package service

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

func TestLocalKV_OnlyLongReadsWaitForEachOther(t *testing.T) {
	f := newForgetful(t)
	large := &pb.PutRequest{Key: []byte("long"), Value: make([]byte, mvcc.NewRoom().Bytes)}
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", large, &pb.PutResponse{}))
	kv, scans := localKV{s: f.service}, f.service.localScans
	short, long := &pb.RangeRequest{Key: []byte("short")}, &pb.RangeRequest{Key: large.Key}
	putAnd := func(r *pb.RangeRequest) *pb.TxnRequest {
		return &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: short.Key}}},
			{Request: &pb.RequestOp_RequestRange{RequestRange: r}},
		}}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range cap(scans) {
		require.NoError(t, scans.enter(ctx))
	}
	_, err := kv.Range(ctx, short)
	require.NoError(t, err)
	first, err := kv.Txn(ctx, putAnd(short))
	require.NoError(t, err)

	answer := make(chan *pb.TxnResponse, 1)
	go func() {
		res, _ := kv.Txn(ctx, putAnd(long)) // an error leaves res nil
		answer <- res
	}()
	require.Eventually(t, func() bool { return f.service.c.Machine.View().Keys.Revision > first.Header.Revision }, time.Minute, time.Millisecond)
	_, err = kv.Txn(ctx, putAnd(short)) // the earlier entry has its result now
	require.NoError(t, err)
	time.AfterFunc(50*time.Millisecond, cancel)
	_, err = kv.Range(ctx, long)
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, answer)

	// The records of the cancelled call survive a compaction.
	var put pb.PutResponse
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", &pb.PutRequest{Key: large.Key}, &put))
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Compact", &pb.CompactionRequest{Revision: put.Header.Revision}, &pb.CompactionResponse{}))
	for range 3 { // the loop sweeps between these writes
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", large, &put))
	}

	for range cap(scans) {
		scans.leave()
	}
	res := <-answer
	require.NotNil(t, res, "a cancelled call needs the result of an applied transaction")
	require.Equal(t, large.Value, res.Responses[1].GetResponseRange().Kvs[0].Value)
	_, err = kv.Range(t.Context(), long)
	require.NoError(t, err)
	require.Empty(t, scans)
}
