package pbwire

import (
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
)

func TestRevokedLease_AgreesWithTheDecoder(t *testing.T) {
	for _, r := range []*pb.InternalRaftRequest{
		{},
		{LeaseRevoke: &pb.LeaseRevokeRequest{}},
		{LeaseRevoke: &pb.LeaseRevokeRequest{ID: -5}, ID: 3, Header: &pb.RequestHeader{ID: 7}},
		{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 1}},
		{Put: &pb.PutRequest{Key: []byte("k"), Lease: 1}},
	} {
		b, err := r.MarshalVT()
		require.NoError(t, err)
		id, revokes := RevokedLease(b)
		require.Equal(t, r.LeaseRevoke != nil, revokes, r)
		require.Equal(t, r.LeaseRevoke.GetID(), id, r)
		require.Zero(t, testing.AllocsPerRun(10, func() { RevokedLease(b) }), r)
	}
}
