package machine

import (
	"context"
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
		n, err := AnswerBytes(u.Now(), ops, 1<<20, always)
		require.NoError(t, err)
		require.Greater(t, n, int64(1000), "%v", ops)
	}
}

// The call ends after the first long step.
func TestTxn_LongReadsStopWhenUnwanted(t *testing.T) {
	s, err := store.Open(store.Options{FS: disk.New(), Dir: "store"})
	require.NoError(t, err)
	defer s.Close()
	u, err := mvcc.Load(s, 1, 0)
	require.NoError(t, err)
	u.Put([]byte("a"), make([]byte, mvcc.NewRoom().Bytes), 0)
	u.Put([]byte("b"), []byte("1"), 0)
	u.End()
	v, key, end := u.Now(), []byte("a"), []byte("c")
	list := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, RangeEnd: end}}}
	versions := &pb.Compare{Key: key, RangeEnd: end, Target: pb.Compare_VERSION, Result: pb.Compare_GREATER}
	values := &pb.Compare{Key: key, RangeEnd: end, Target: pb.Compare_VALUE, Result: pb.Compare_GREATER}
	once := func() func() error {
		var next error
		return func() (err error) {
			err, next = next, context.Canceled
			return err
		}
	}
	for _, r := range []*pb.TxnRequest{{Success: []*pb.RequestOp{list, list}}, {Compare: []*pb.Compare{versions, versions}}, {Compare: []*pb.Compare{values}}} {
		_, err = ReadTxn(v, r, 1<<20, once())
		require.Equal(t, context.Canceled, err, "%v", r) // the service does not unwrap it
	}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Compare: []*pb.Compare{values}}}}
	_, err = Chosen(v, &pb.TxnRequest{Success: []*pb.RequestOp{nested}}, once())
	require.Equal(t, context.Canceled, err)
	_, err = AnswerBytes(v, []*pb.RequestOp{list, list}, 1<<20, once())
	require.Equal(t, context.Canceled, err)
}
