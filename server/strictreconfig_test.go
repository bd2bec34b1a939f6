package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
)

// While members have been connected for less than five seconds, as soon after the start of a
// cluster, --strict-reconfig-check refuses changes that need a quorum. A learner is added to
// become a voter, so that goes for learners, too. TLS between the members changes nothing.
func TestStrictReconfigCheck_NeedsSteadyConnections(t *testing.T) {
	t.Parallel() // the test mostly waits
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			configs := steadyClusterOf(t, 3)
			if scheme == "https" {
				secured(t, configs, nil)
				for _, c := range configs {
					c.PeerAutoTLS = true
				}
			}
			members := startAll(t, configs)
			leader := leaderOf(t, members)
			other := members[(leader+1)%3].state.Data.Identity.MemberID
			conn := dial(t, members[leader])
			learner := &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true}
			const unhealthy = "rpc error: code = Unavailable desc = etcdserver: unhealthy cluster"
			for name, change := range map[string]func() error{
				"add a learner": func() error {
					_, err := call[pb.MemberAddResponse](t, conn, "Cluster/MemberAdd", learner)
					return err
				},
				"add a voter": func() error {
					_, err := call[pb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}})
					return err
				},
				"remove": func() error {
					_, err := call[pb.MemberRemoveResponse](t, conn, "Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: other})
					return err
				},
			} {
				// The start may have taken long, so the members connect anew.
				for _, i := range []int{(leader + 1) % 3, (leader + 2) % 3} {
					id, transport := members[i].state.Data.Identity.MemberID, members[leader].peers.transport
					transport.Remove(id)
					require.NoError(t, transport.Add(id, urlStrings(configs[i].ListenPeerURLs)))
					require.Eventually(t, func() bool { return !transport.ActiveSince(id).IsZero() }, time.Minute, time.Millisecond)
				}
				require.EqualError(t, change(), unhealthy, name)
			}

			steady(t, members[leader], other)
			steady(t, members[leader], members[(leader+2)%3].state.Data.Identity.MemberID)
			_, err := call[pb.MemberAddResponse](t, conn, "Cluster/MemberAdd", learner)
			require.NoError(t, err)
		})
	}
}

func TestStrictReconfigCheck_AnswersWithoutAQuorum(t *testing.T) {
	t.Parallel()
	m := startAll(t, clusterOf(t, 1))[0]
	conn := dial(t, m)
	_, err := call[pb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return !m.service.HasLeader() }, time.Minute, time.Millisecond)
	_, err = call[pb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:2"}})
	require.ErrorContains(t, err, "not enough started members")
}
