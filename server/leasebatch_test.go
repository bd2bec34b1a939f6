package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/lease"
)

// The leader accepts the largest batch of a stream. The test first asks it directly, because the timing decides the batches of a stream.
func TestLease_IsRenewedInAForwardedBatch(t *testing.T) {
	t.Parallel()
	members := startAllWith(t, steadyClusterOf(t, 3), environments(3, defaultEnvironment()))
	i := leaderOf(t, members)
	leader, follower := members[i], members[(i+1)%3]
	ids, want := make([]int64, lease.MostCheckpoints), make([]int64, lease.MostCheckpoints)
	ids[1], want[1] = 7, 3600
	_, err := call[etcdserverpb.LeaseGrantResponse](t, dial(t, leader), "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{ID: 7, TTL: 3600})
	require.NoError(t, err)

	ttls, err := follower.peers.renewBatch(t.Context(), leader.ownPeerURLs(), ids)
	require.NoError(t, err)
	require.Equal(t, want, ttls)
	_, err = leader.peers.renewBatch(t.Context(), follower.ownPeerURLs(), ids)
	require.ErrorContains(t, err, "not a primary lessor")

	stream := leasesAt(t, follower).renewing(t.Context())
	for range ids {
		require.NoError(t, stream.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: 7}))
	}
	for range ids {
		var res etcdserverpb.LeaseKeepAliveResponse
		require.NoError(t, stream.RecvMsg(&res))
		require.EqualValues(t, 3600, res.TTL)
	}
}
