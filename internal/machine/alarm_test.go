package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
)

// An alarm may be raised after a member has checked and proposed a request.
func TestAlarm_RefusesEntriesBehindIt(t *testing.T) {
	put := &pb.PutRequest{Key: []byte("a")}
	for _, c := range []struct {
		r       *pb.InternalRaftRequest
		noSpace error
	}{
		{&pb.InternalRaftRequest{Put: put}, errs.NoSpace},
		{txnOf(txnOp(putOp(put))), errs.NoSpace},
		{&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 2}}, errs.NoSpace},
		{txnOf(deleteOp("a", "")), nil},
		{&pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}}, nil},
	} {
		for alarm, want := range map[pb.AlarmType]error{pb.AlarmType_NOSPACE: c.noSpace, pb.AlarmType_CORRUPT: errs.Corrupt} {
			m, apply := emptyMachine(t)
			apply(&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 10}})
			apply(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: alarm}})
			require.ErrorIs(t, answerTo(t, m, c.r).Err, want, "%v: %v", alarm, c.r)
		}
	}
}
