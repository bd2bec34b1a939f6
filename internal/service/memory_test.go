package service

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/memory"
)

// measuredMemory admits all growth, and counts it.
type measuredMemory struct {
	unlimitedMemory
	free, admitted atomic.Int64
}

func (m *measuredMemory) Free() int64 { return m.free.Load() }

func (m *measuredMemory) Admit(bytes int64) bool {
	m.admitted.Add(bytes)
	return true
}

func TestMemory_CountsNamesButNoValues(t *testing.T) {
	var m measuredMemory
	f := newForgetfulWith(t, func(c *Config) { c.Memory = &m })
	put := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: make([]byte, 5000)}}}
	}
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", put("abc").GetRequestPut(), &pb.PutResponse{}))
	require.EqualValues(t, itemMemory+3, m.admitted.Swap(0))

	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{put("cc")}}}}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{put("a")}, Failure: []*pb.RequestOp{put("b"), nested}}
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Txn", txn, &pb.TxnResponse{}))
	require.EqualValues(t, 2*itemMemory+3, m.admitted.Swap(0))

	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 600}, &pb.LeaseGrantResponse{}))
	require.EqualValues(t, itemMemory, m.admitted.Load())
}

// The delete of each key takes 3 MB.
func TestMemoryReserve_CoversALargeLeaseUntilItEnds(t *testing.T) {
	f := newForgetfulWith(t, func(*Config) {})
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 31, TTL: 600}, &pb.LeaseGrantResponse{}))
	for i := range byte(6) {
		require.Zero(t, f.service.MemoryReserve())
		put := &pb.PutRequest{Key: bytes.Repeat([]byte{'a' + i}, 600_000), Lease: 31}
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", put, &pb.PutResponse{}))
	}
	require.Equal(t, memory.Reserve{Bytes: 18_002_700, Purpose: "the end of lease 000000000000001f"}, f.service.MemoryReserve())
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: 31}, &pb.LeaseRevokeResponse{}))
	require.Zero(t, f.service.MemoryReserve())
	require.Zero(t, f.service.c.Machine.View().Keys.Keys())
}
