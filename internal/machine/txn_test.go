package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

// The machine decodes all transactions into the same memory. A large answer is read after later entries were applied.
func TestTxn_ResultOutlivesTheNextEntry(t *testing.T) {
	_, apply := emptyMachine(t)
	key, value := []byte("key"), make([]byte, mvcc.NewRoom().Bytes)
	read := func(keysOnly bool) *Result {
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, KeysOnly: keysOnly}}}
		return apply(&pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{op}}})
	}
	apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: key, Value: value}})
	first := read(false)
	require.Len(t, first.Listings(), 1)
	read(true)
	require.NoError(t, first.Load())
	require.Equal(t, len(value), len(mvcc.Value(first.Txn.Ops[0].Range.KVs[0])))
}
