package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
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

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func deleteOp(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func rangeOp(key string, revision int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key), Revision: revision}}}
}

func txnOp(success ...*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: success}}}
}

func txnOf(success ...*pb.RequestOp) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: success}}
}

func TestTxn_Comparisons(t *testing.T) {
	_, apply := emptyMachine(t)
	for _, key := range []string{"a", "b", "a"} { // revisions 2 to 4
		apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key)}})
	}
	created := func(key, end string, result pb.Compare_CompareResult, revision int64) *pb.Compare {
		return &pb.Compare{
			Key: []byte(key), RangeEnd: []byte(end), Result: result, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision},
		}
	}
	for name, c := range map[string]struct {
		all  []*pb.Compare
		want bool
	}{
		"equal":                     {[]*pb.Compare{created("a", "", pb.Compare_EQUAL, 2)}, true},
		"not greater":               {[]*pb.Compare{created("a", "", pb.Compare_GREATER, 2)}, false},
		"only the last comparison":  {[]*pb.Compare{created("a", "", pb.Compare_LESS, 2), created("b", "", pb.Compare_EQUAL, 3)}, false},
		"all keys":                  {[]*pb.Compare{created("a", "c", pb.Compare_LESS, 4)}, true},
		"only the first key":        {[]*pb.Compare{created("a", "c", pb.Compare_EQUAL, 2)}, false},
		"only the last key":         {[]*pb.Compare{created("a", "c", pb.Compare_EQUAL, 3)}, false},
		"revision of a missing key": {[]*pb.Compare{created("c", "", pb.Compare_EQUAL, 0)}, true},
		"value of a missing key":    {[]*pb.Compare{{Key: []byte("c"), Target: pb.Compare_VALUE}}, false},
	} {
		require.Equal(t, c.want, apply(&pb.InternalRaftRequest{Txn: &pb.TxnRequest{Compare: c.all}}).Txn.Succeeded, name)
	}
}

// A transaction cannot be rolled back, so an error in a later operation must prevent the earlier ones.
func TestTxn_ChangesNothingIfAnOperationFails(t *testing.T) {
	m, apply := emptyMachine(t)
	key := []byte("a")
	apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: key}})
	apply(&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 2}})
	for name, c := range map[string]struct {
		op   *pb.RequestOp
		want error
	}{
		"compacted revision":          {rangeOp("a", 1), errs.Compacted},
		"revision of the transaction": {rangeOp("a", 3), errs.FutureRev},
		"unknown lease":               {putOp(&pb.PutRequest{Key: key, Lease: 7}), errs.LeaseNotFound},
		"value of a deleted key":      {putOp(&pb.PutRequest{Key: key, IgnoreValue: true}), errs.KeyNotFound},
		"lease of a deleted key":      {putOp(&pb.PutRequest{Key: key, IgnoreLease: true}), errs.KeyNotFound},
	} {
		for _, op := range []*pb.RequestOp{c.op, txnOp(c.op)} {
			require.ErrorIs(t, answerTo(t, m, txnOf(deleteOp("a", "\x00"), op)).Err, c.want, name)
			require.EqualValues(t, 2, m.View().Keys.Revision, name)
		}
	}
}

// The header of an operation has the new revision from the first change on.
func TestTxn_OperationsSeeEarlierChanges(t *testing.T) {
	m, apply := emptyMachine(t)
	apply(&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 7, TTL: 10}})
	apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("a"), Lease: 7}})
	ops := apply(txnOf(rangeOp("a", 0), putOp(&pb.PutRequest{Key: []byte("a"), Value: []byte("new"), IgnoreLease: true}), rangeOp("a", 0))).Txn.Ops
	require.Equal(t, []int64{2, 3, 3}, []int64{ops[0].Revision, ops[1].Revision, ops[2].Revision})
	require.Empty(t, mvcc.Value(ops[0].Range.KVs[0]))
	require.Equal(t, "new", string(mvcc.Value(ops[2].Range.KVs[0])))
	require.Equal(t, []string{"a"}, m.View().Leases.Keys(7))
}
