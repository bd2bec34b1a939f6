package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// A put with ignore_value is a small request, but writes the whole value again.
func TestCopiedByTxn_CountsKeptValues(t *testing.T) {
	s, err := store.Open(store.Options{FS: disk.New(), Dir: "store"})
	require.NoError(t, err)
	defer s.Close()
	u, err := mvcc.Load(s, 1, 0)
	require.NoError(t, err)
	u.Put([]byte("a"), make([]byte, 1000), 0)
	u.Put([]byte("b"), make([]byte, 2000), 0)
	put := func(key string, keep bool) *etcdserverpb.RequestOp {
		return &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: []byte(key), IgnoreValue: keep}}}
	}
	type ops = []*etcdserverpb.RequestOp
	require.Zero(t, CopiedByTxn(u.Now(), &etcdserverpb.TxnRequest{Success: ops{put("a", false), put("absent", true)}}))
	nested := &etcdserverpb.RequestOp_RequestTxn{RequestTxn: &etcdserverpb.TxnRequest{Success: ops{put("b", true)}}}
	r := &etcdserverpb.TxnRequest{Success: ops{put("a", true)}, Failure: ops{put("a", true), {Request: nested}}}
	require.InDelta(t, 3000, CopiedByTxn(u.Now(), r), 50)
}
