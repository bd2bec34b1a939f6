package service

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/mvcc"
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

func TestMemoryReserve_CoversManySmallLeases(t *testing.T) {
	const leases, each = 1300, 128
	f := newForgetfulWith(t, func(*Config) {})
	for id := range int64(leases) {
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: id + 1, TTL: 600}, &pb.LeaseGrantResponse{}))
		var txn pb.TxnRequest
		for i := range each {
			put := &pb.PutRequest{Key: fmt.Append(nil, id, "/", i), Lease: id + 1}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Txn", &txn, &pb.TxnResponse{}))
	}
	reserve := f.service.MemoryReserve()
	require.Equal(t, "the expiry of 166400 keys", reserve.Purpose)
	require.InEpsilon(t, leases*each*mvcc.TombstoneOverhead, reserve.Bytes, 0.01)
}

// fullMemory has the least room for deletes that a Memory may have.
type fullMemory struct{ unlimitedMemory }

func (fullMemory) Free() int64                       { return 0 }
func (fullMemory) AdmitDelete(tombstones int64) bool { return tombstones == 0 }

func TestMemory_RefusesDeletesUntilACompaction(t *testing.T) {
	f := newForgetfulWith(t, func(c *Config) { c.Memory = fullMemory{} })
	for key := range byte(6) {
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", &pb.PutRequest{Key: []byte{key}}, &pb.PutResponse{}))
	}
	for key := range byte(6) {
		remove := &pb.DeleteRangeRequest{Key: []byte{key}}
		if key >= 2 {
			nested := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: remove}}}}
			txn := &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: nested}}}}
			require.ErrorContains(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Txn", txn, &pb.TxnResponse{}), "database space exceeded")
			require.ErrorContains(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/DeleteRange", remove, &pb.DeleteRangeResponse{}), "database space exceeded")
			compact := &pb.CompactionRequest{Revision: f.service.c.Machine.View().Keys.Revision, Physical: true}
			require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Compact", compact, &pb.CompactionResponse{}))
		}
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/DeleteRange", remove, &pb.DeleteRangeResponse{}))
	}
	require.Zero(t, f.service.c.Machine.View().Keys.Keys())
}

// With these deletes, a client releases a lock.
func TestMemory_AdmitsDeletesOfOneLeasedOrAbsentKey(t *testing.T) {
	f := newForgetfulWith(t, func(c *Config) { c.Memory = fullMemory{} })
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1, TTL: 600}, &pb.LeaseGrantResponse{}))
	for _, key := range []string{"a", "b", "c", "d"} {
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", &pb.PutRequest{Key: []byte(key), Lease: 1}, &pb.PutResponse{}))
	}
	remove := func(key, end string) error {
		return f.conn.Invoke(t.Context(), "/etcdserverpb.KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}, &pb.DeleteRangeResponse{})
	}
	for _, key := range []string{"a", "b", "c", "c"} {
		require.NoError(t, remove(key, ""))
	}
	require.ErrorContains(t, remove("d", "e"), "database space exceeded")
}

// The delete of each key takes 1 MB. It counts also if its client has left.
func TestMemory_LimitsPendingDeletes(t *testing.T) {
	const admitted = 16
	key := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 200_000) }
	for method, request := range map[string]func(*pb.DeleteRangeRequest) any{
		"DeleteRange": func(r *pb.DeleteRangeRequest) any { return r },
		"Txn": func(r *pb.DeleteRangeRequest) any {
			return &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}}}
		},
	} {
		t.Run(method, func(t *testing.T) {
			f := newForgetfulWith(t, func(c *Config) { c.Memory = fullMemory{} })
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			remove := func(ctx context.Context, i int) error {
				r := &pb.DeleteRangeRequest{Key: []byte{byte(i)}, RangeEnd: []byte{byte(i + 1)}}
				return f.conn.Invoke(ctx, "/etcdserverpb.KV/"+method, request(r), &emptypb.Empty{})
			}
			for i := range admitted + 1 {
				require.NoError(t, f.conn.Invoke(ctx, "/etcdserverpb.KV/Put", &pb.PutRequest{Key: key(i)}, &pb.PutResponse{}))
			}
			f.stalled.Store(true)
			var writers sync.WaitGroup
			impatient, leave := context.WithCancel(ctx)
			for i := range admitted {
				writers.Go(func() { _ = remove(impatient, i) })
			}
			require.Eventually(t, func() bool { return f.dropped.Load() == admitted }, time.Minute, time.Millisecond)
			leave()
			writers.Wait()
			f.stalled.Store(false)
			require.ErrorContains(t, remove(ctx, admitted), errs.TooManyRequests.Error())
			// Now the pending deletes exceed the free memory, as after a garbage collection that has counted them.
			f.service.pending.deletes.total.Add(leastFreeMemory)
			require.NoError(t, f.conn.Invoke(ctx, "/etcdserverpb.KV/Put", &pb.PutRequest{Key: []byte{100}}, &pb.PutResponse{}))
			require.NoError(t, remove(ctx, 100), "a small delete")
			f.service.pending.deletes.release(leastFreeMemory)

			require.Eventually(t, func() bool { f.replica.Tick(); return f.service.pending.deletes.total.Load() == 0 }, time.Minute, time.Millisecond)
			require.NoError(t, remove(ctx, admitted))
			require.Zero(t, f.service.pending.deletes.total.Load())
		})
	}
}
