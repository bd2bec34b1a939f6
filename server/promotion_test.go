package server

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"etcd.alt/api/authpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// joined adds a learner to a cluster, starts it, and returns when it serves clients.
func joined(t *testing.T, conn *grpc.ClientConn, present []*Config, change func(*Config)) (id uint64, m *Member) {
	t.Helper()
	c := joins(t, "learner", present)
	if change != nil {
		change(c)
	}
	added, err := call[pb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs), IsLearner: true})
	require.NoError(t, err)
	return added.Member.ID, start(t, c)
}

// A leader publishes the progress of the others once in a heartbeat interval, which is long
// here. It must not refuse a learner for what the learner lacked half a second ago.
func TestMemberPromote_LearnerThatHasJustCaughtUp(t *testing.T) {
	t.Parallel() // the test mostly waits
	slow := func(c *Config) { c.HeartbeatInterval, c.ElectionTimeout = 500*time.Millisecond, 2500*time.Millisecond }
	configs := clusterOf(t, 1)
	slow(configs[0])
	first := startAll(t, configs)[0]
	conn := dial(t, first)
	for range 50 {
		_, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: []byte("k")})
		require.NoError(t, err)
	}
	for attempt := 0; ; attempt++ {
		began, took := time.Now(), member.Stopwatch(t)
		id, learner := joined(t, conn, configs, slow)
		res, err := call[pb.MemberPromoteResponse](t, conn, "Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: id})
		if err == nil {
			require.Len(t, res.Members, 2)
			for _, one := range res.Members {
				require.False(t, one.IsLearner)
			}
			return
		}
		// The learner counts as lost if a busy machine has delayed its heartbeats. Then there is another attempt.
		require.Greater(t, time.Since(began)-took(), configs[0].HeartbeatInterval, "%v", err)
		require.Less(t, attempt, 10, "%v", err)
		require.NoError(t, learner.Close())
		_, err = call[pb.MemberRemoveResponse](t, conn, "Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: id})
		require.NoError(t, err)
	}
}

// With the vote of a stopped learner, the only other member would have no quorum.
func TestMemberPromote_RefusesAStoppedLearner(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 1)
	first := startAll(t, configs)[0]
	conn := dial(t, first)
	putKeys(t, first, slices.Repeat([]string{"k"}, 50)...)
	id, learner := joined(t, conn, configs, nil)
	require.NoError(t, learner.Close())
	require.Eventually(t, func() bool { return first.peers.transport.ActiveSince(id).IsZero() }, time.Minute, time.Millisecond)
	_, err := call[pb.MemberPromoteResponse](t, conn, "Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: id})
	require.ErrorContains(t, err, "in sync with leader")
	putKeys(t, first, "k")
}

// A follower forwards the promotion of a learner to the leader, also for the user of a
// client certificate.
func TestMemberPromote_CertificateAtAFollower(t *testing.T) {
	t.Parallel() // the test mostly waits
	for name, users := range map[string]bool{"without authentication": false, "with authentication": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca := member.NewAuthority(t, "ca")
			secure := func(c *Config) {
				c.BcryptCost, c.StrictReconfigCheck = 4, false
				c.ClientCertFile, c.ClientKeyFile = ca.Issue("member")
				c.ClientTrustedCAFile, c.ClientCertAuth = ca.File(), true
				c.ListenClientURLs = mustURLs("https://" + member.FreeAddress(t))
			}
			configs := steadyClusterOf(t, 2)
			for _, c := range configs {
				secure(c)
			}
			members := startAll(t, configs)
			follower := members[1-leaderOf(t, members)]
			as := func(name string) somebody {
				tls := credentials.NewTLS(ca.Client(ca.Issue(name)))
				conn, err := grpc.NewClient("passthrough:///"+follower.ClientAddresses()[0].String(), grpc.WithTransportCredentials(tls))
				require.NoError(t, err)
				t.Cleanup(func() { conn.Close() })
				return somebody{t, conn, ""}
			}
			root, other := as("root"), as("Ada L\u00f8velace")
			id, _ := joined(t, root.conn, configs, secure)
			promote := &pb.MemberPromoteRequest{ID: id}
			if users {
				for name, role := range map[string]string{"root": "root", "Ada L\u00f8velace": "r"} {
					must[pb.AuthRoleAddResponse](root, "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: role})
					must[pb.AuthUserAddResponse](root, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: true}})
					must[pb.AuthUserGrantRoleResponse](root, "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: name, Role: role})
				}
				must[pb.AuthEnableResponse](root, "Auth/AuthEnable", &pb.AuthEnableRequest{})
				_, err := ask[pb.MemberPromoteResponse](other, "Cluster/MemberPromote", promote)
				require.EqualError(t, err, permissionDenied)
			}
			res, err := ask[pb.MemberPromoteResponse](root, "Cluster/MemberPromote", promote)
			require.NoError(t, err)
			require.Len(t, res.Members, 3)
			for _, one := range res.Members {
				require.False(t, one.IsLearner)
			}
		})
	}
}
