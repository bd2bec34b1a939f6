package service

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
)

// The limit has room for two names or two values, but not for three.
func TestRevision_TooLargeIsRefused(t *testing.T) {
	type ops = []*pb.RequestOp
	keep := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), IgnoreValue: true}}}
	}
	remove := func(key, end string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
	}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: ops{remove("a", "d")}}}}
	for name, c := range map[string]struct {
		request any
		refused bool
	}{
		"two names":             {remove("a", "c").GetRequestDeleteRange(), false},
		"three names":           {remove("a", "d").GetRequestDeleteRange(), true},
		"deleted values":        {remove("x", "\x00").GetRequestDeleteRange(), false},
		"two copies":            {&pb.TxnRequest{Success: ops{keep("x"), keep("y")}}, false},
		"three copies":          {&pb.TxnRequest{Success: ops{keep("x"), keep("y"), keep("z")}}, true},
		"names and a copy":      {&pb.TxnRequest{Success: ops{remove("a", "c"), keep("x")}}, true},
		"two in each branch":    {&pb.TxnRequest{Success: ops{remove("a", "c")}, Failure: ops{keep("x"), keep("y")}}, false},
		"three names in nested": {&pb.TxnRequest{Failure: ops{nested}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newForgetfulWith(t, func(c *Config) { c.MaxRevisionBytes = 2500 })
			for i := range byte(3) {
				for _, put := range []*pb.PutRequest{{Key: bytes.Repeat([]byte{'a' + i}, 1000)}, {Key: []byte{'x' + i}, Value: make([]byte, 1000)}} {
					require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", put, &pb.PutResponse{}))
				}
			}
			method, response := "DeleteRange", any(&pb.DeleteRangeResponse{})
			if _, ok := c.request.(*pb.TxnRequest); ok {
				method, response = "Txn", &pb.TxnResponse{}
			}
			err := f.conn.Invoke(t.Context(), "/etcdserverpb.KV/"+method, c.request, response)
			if revision := f.service.c.Machine.View().Keys.Revision; c.refused {
				require.ErrorContains(t, err, "code = InvalidArgument desc = etcdserver: request is too large")
				require.EqualValues(t, 7, revision)
			} else {
				require.NoError(t, err)
				require.EqualValues(t, 8, revision)
			}
		})
	}
}

// The delete of each key takes 3 MB.
func TestDelete_IsRefusedAboveTheFreeMemory(t *testing.T) {
	var m measuredMemory
	f := newForgetfulWith(t, func(c *Config) { c.Memory = &m })
	for i := range byte(12) {
		put := &pb.PutRequest{Key: bytes.Repeat([]byte{'a' + i}, 600_000)}
		require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", put, &pb.PutResponse{}))
	}
	below := func(end string) *pb.DeleteRangeRequest {
		return &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte(end)}
	}
	remove := func(end string) error {
		return f.conn.Invoke(t.Context(), "/etcdserverpb.KV/DeleteRange", below(end), &pb.DeleteRangeResponse{})
	}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: below("g")}}}}
	require.ErrorContains(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Txn", txn, &pb.TxnResponse{}), "request is too large")
	require.ErrorContains(t, remove("g"), "request is too large")
	require.NoError(t, remove("f"), "five keys need no free memory")
	m.free.Store(21e6)
	require.ErrorContains(t, remove("z"), "request is too large")
	m.free.Store(22e6)
	require.NoError(t, remove("z"))
	require.Zero(t, f.service.c.Machine.View().Keys.Keys())
}
