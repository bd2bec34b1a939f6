package pbwire

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
)

// deep returns a transaction with this many levels of nested transactions.
func deep(t testing.TB, levels int) []byte {
	txn := &pb.TxnRequest{}
	for range levels {
		txn = &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}}}
	}
	b, err := txn.MarshalVT()
	require.NoError(t, err)
	return b
}

func depth(txn *pb.TxnRequest) (most int) {
	for _, op := range append(txn.Success, txn.Failure...) {
		if nested := op.GetRequestTxn(); nested != nil {
			most = max(most, 1+depth(nested))
		}
	}
	return most
}

func TestCheckNesting_CountsLevels(t *testing.T) {
	require.NoError(t, CheckNesting(deep(t, 0), 0))
	require.ErrorIs(t, CheckNesting(deep(t, 1), 0), errs.TooManyOps)
	require.NoError(t, CheckNesting(deep(t, 5), 5))
	require.ErrorIs(t, CheckNesting(deep(t, 6), 5), errs.TooManyOps)
	require.ErrorIs(t, CheckNesting(deep(t, 5000), 128), errs.TooManyOps)
}

func TestCheckNesting_HasALimitAboveAnySetting(t *testing.T) {
	require.NoError(t, CheckNesting(deep(t, MostNested), math.MaxInt))
	require.ErrorIs(t, CheckNesting(deep(t, MostNested+1), math.MaxInt), errs.TooManyOps)
}

func TestCheckReplicated_ChecksOnlyTransactions(t *testing.T) {
	tooDeep := deep(t, MostNested+1)
	check := func(r *pb.InternalRaftRequest) error {
		b, err := r.MarshalVT()
		require.NoError(t, err)
		return CheckReplicated(b)
	}
	var allowed, refused pb.TxnRequest
	require.NoError(t, allowed.UnmarshalVT(deep(t, MostNested)))
	require.NoError(t, refused.UnmarshalVT(tooDeep))
	require.NoError(t, check(&pb.InternalRaftRequest{Header: &pb.RequestHeader{ID: 1}, Txn: &allowed}))
	require.ErrorIs(t, check(&pb.InternalRaftRequest{Header: &pb.RequestHeader{ID: 1}, Txn: &refused}), errs.TooManyOps)
	require.NoError(t, check(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: tooDeep, Value: tooDeep}}))
	require.NoError(t, CheckReplicated(nil))
}

// Members of different versions must decode the same entries. The first release had no MostNested.
func TestDecoder_DecodesEntriesOfAnyDepth(t *testing.T) {
	for _, levels := range []int{MostNested, 3 * MostNested} {
		entry := protowire.AppendBytes(protowire.AppendTag(nil, fieldRequestTxn, protowire.BytesType), deep(t, levels))
		r, err := new(Decoder).Replicated(entry)
		require.NoError(t, err)
		require.Equal(t, levels, depth(r.Txn))
	}
}

// The decoder cuts a field number to 32 bits, and ignores the excess bits of a varint.
func TestCheckNesting_RefusesFieldsThatOnlyTheDecoderAccepts(t *testing.T) {
	for name, b := range map[string][]byte{
		"field number": append(protowire.AppendVarint(nil, (1<<32|uint64(fieldFailure))<<3|2), deep(t, 10)[1:]...),
		"long varint":  append([]byte{9 << 3, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}, deep(t, 10)...),
	} {
		var txn pb.TxnRequest
		require.NoError(t, txn.UnmarshalVT(b), name)
		require.Equal(t, 10, depth(&txn), name)
		require.Error(t, CheckNesting(b, 5), name)
	}
}

func FuzzCheckNesting(f *testing.F) {
	const most = 2
	f.Add(deep(f, most))
	f.Add(deep(f, most+1))
	f.Fuzz(func(t *testing.T, b []byte) {
		var txn pb.TxnRequest
		if CheckNesting(b, most) == nil && txn.UnmarshalVT(b) == nil {
			require.LessOrEqual(t, depth(&txn), most)
		}
	})
}

func TestElements_CountsNestedOnes(t *testing.T) {
	inner := &pb.TxnRequest{Compare: []*pb.Compare{{}, {}}, Failure: []*pb.RequestOp{{}}}
	outer := &pb.TxnRequest{Compare: []*pb.Compare{{}}, Success: []*pb.RequestOp{{}, {Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}}
	b, err := outer.MarshalVT()
	require.NoError(t, err)
	require.Equal(t, 6, Elements(b))
	require.Zero(t, Elements(nil))
}
