package pbwire

import (
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
)

func TestTouchesMany_FindsRangesAndRevocations(t *testing.T) {
	key := []byte("k")
	requests := func(end []byte) map[string]*pb.InternalRaftRequest {
		get, del := &pb.RangeRequest{Key: key, RangeEnd: end}, &pb.DeleteRangeRequest{Key: key, RangeEnd: end}
		return map[string]*pb.InternalRaftRequest{
			"range":          {Range: get},
			"delete":         {DeleteRange: del},
			"compare":        {Txn: &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, RangeEnd: end}}}},
			"range in a txn": {Txn: &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: get}}}}},
			"delete in a txn": {Txn: &pb.TxnRequest{Success: []*pb.RequestOp{
				{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: key}}},
				{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del}},
			}}},
		}
	}
	few, many := requests(nil), requests([]byte("l"))
	few["put"] = &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: key, Value: key}}
	few["grant"] = &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 1}}
	many["revoke"] = &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}}
	few["login"] = &pb.InternalRaftRequest{Authenticate: &pb.InternalAuthenticateRequest{Name: "user"}}
	many["auth enable"] = &pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}}
	many["revoke a permission"] = &pb.InternalRaftRequest{AuthRoleRevokePermission: &pb.AuthRoleRevokePermissionRequest{Role: "role"}}
	copies := &pb.PutRequest{Key: key, IgnoreValue: true}
	many["ignore_value"] = &pb.InternalRaftRequest{Put: copies}
	many["ignore_value in a txn"] = &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: copies}}}}}
	many["nested"] = &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{}}}}}}
	for want, all := range map[bool]map[string]*pb.InternalRaftRequest{false: few, true: many} {
		for name, r := range all {
			r.Header = &pb.RequestHeader{ID: 7, Username: "user"}
			b, err := r.MarshalVT()
			require.NoError(t, err)
			require.Equal(t, want, TouchesMany(b), name)
			require.Zero(t, testing.AllocsPerRun(10, func() { TouchesMany(b) }), name)
		}
	}
	require.False(t, TouchesMany(nil), "the first entry of a leader")
}

func TestMayRead_FindsRangesTransactionsAndPrevKV(t *testing.T) {
	key := []byte("k")
	for _, c := range []struct {
		request *pb.InternalRaftRequest
		want    bool
	}{
		{&pb.InternalRaftRequest{Range: &pb.RangeRequest{Key: key}}, true},
		{&pb.InternalRaftRequest{Txn: &pb.TxnRequest{}}, true},
		{&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: key, PrevKv: true}}, true},
		{&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: key, Value: key, Lease: 1}}, false},
		{&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: key, PrevKv: true}}, true},
		{&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: key}}, false},
		{&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 1}}, false},
	} {
		b, err := c.request.MarshalVT()
		require.NoError(t, err)
		require.Equal(t, c.want, MayRead(b), c.request)
		require.Zero(t, testing.AllocsPerRun(10, func() { MayRead(b) }), c.request)
	}
}
