package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// Each range returns the large value, although small ones come first in the view.
func TestAnswerBytes_CoversALimitAfterWrites(t *testing.T) {
	s, err := store.Open(store.Options{FS: disk.New(), Dir: "store"})
	require.NoError(t, err)
	defer s.Close()
	u, err := mvcc.Load(s, 1, 0)
	require.NoError(t, err)
	u.Put([]byte("a"), nil, 0)
	u.Put([]byte("b"), nil, 0)
	u.End()
	u.Put([]byte("c"), make([]byte, 1000), 0)
	newest := u.End()
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("x")}}}
	del := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("c")}}}
	for write, r := range map[*pb.RequestOp]*pb.RangeRequest{put: {MinModRevision: newest}, del: {SortOrder: pb.RangeRequest_ASCEND}} {
		r.Key, r.RangeEnd, r.Limit = []byte("a"), []byte("d"), 1
		ops := []*pb.RequestOp{write, {Request: &pb.RequestOp_RequestRange{RequestRange: r}}}
		require.Greater(t, AnswerBytes(u.Now(), ops, 1<<20), int64(1000), "%v", ops)
	}
}
