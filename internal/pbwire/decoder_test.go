package pbwire

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "etcd.alt/api/etcdserverpb"
)

// encodedTxns returns replicated transactions. The first one is an update of Kubernetes.
func encodedTxns(t testing.TB) (encoded [][]byte) {
	key := []byte("key")
	mod := &pb.Compare{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 7}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte("value"), Lease: 3}}}
	bare := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{}}}
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, Limit: 1}}}
	del := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
	update := &pb.TxnRequest{Compare: []*pb.Compare{mod}, Success: []*pb.RequestOp{put}, Failure: []*pb.RequestOp{get}}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: update}}
	for _, txn := range []*pb.TxnRequest{
		update,
		nil,
		{},
		{Compare: []*pb.Compare{{}}, Success: []*pb.RequestOp{bare}, Failure: []*pb.RequestOp{{}}},
		{Compare: []*pb.Compare{mod, {}}, Success: []*pb.RequestOp{get}},
		{Success: []*pb.RequestOp{del, put}, Failure: []*pb.RequestOp{put}},
		{Failure: []*pb.RequestOp{nested, get}},
	} {
		b, err := (&pb.InternalRaftRequest{Txn: txn, Header: &pb.RequestHeader{ID: 1}}).MarshalVT()
		require.NoError(t, err)
		encoded = append(encoded, b)
	}
	return encoded
}

// Members of all versions must decode an entry alike, whatever the Decoder has decoded before.
func FuzzDecoder_EqualsTheGeneratedOne(f *testing.F) {
	seeds := encodedTxns(f)
	for _, first := range seeds {
		for _, second := range seeds {
			f.Add(first, second)
			f.Add(first[:len(first)/2], slices.Concat(first, second))
		}
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var d Decoder
		for _, b := range [][]byte{first, second} {
			want := &pb.InternalRaftRequest{}
			got, err := d.Replicated(b)
			if wantErr := want.UnmarshalVTUnsafe(b); wantErr != nil {
				require.EqualError(t, err, wantErr.Error())
				continue
			}
			require.NoError(t, err)
			require.True(t, proto.Equal(want, got), "got %v, want %v", got, want)
		}
	})
}

func TestDecoder_ReusesItsMemory(t *testing.T) {
	var d Decoder
	update := encodedTxns(t)[0]
	allocs := testing.AllocsPerRun(100, func() {
		_, err := d.Replicated(update)
		require.NoError(t, err)
	})
	require.LessOrEqual(t, allocs, 2.0, "only the header and the compared revision")
}
