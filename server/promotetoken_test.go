package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
)

// A client uses its simple token only at a follower, so the token expires at the leader. The client must still get the
// leader's answer to a promotion.
func TestMemberPromote_TokenThatOnlyTheFollowerAccepts(t *testing.T) {
	t.Parallel() // the test mostly waits
	c := newIsland(t, "simple", 3)
	there, here, follower := c.leaderAndFollower()
	there = there.enable()
	here.token = there.token
	for range 3 {
		_, err := here.get("k")
		require.NoError(t, err)
		c.later.Add(int64(2 * time.Minute))
	}
	_, err := there.get("k")
	require.EqualError(t, err, invalidToken)

	_, err = ask[pb.MemberPromoteResponse](here, "Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: follower})
	require.ErrorContains(t, err, "can only promote a learner member")
}
