package server

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"etcd.alt/api/electionpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// leaderAndFollower returns anonymous clients of the leader and of a follower, and the ID of that follower.
func (c *island) leaderAndFollower() (there, here somebody, id uint64) {
	leader := leaderOf(c.t, c.members)
	follower := c.members[(leader+1)%len(c.members)]
	return somebody{c.t, dial(c.t, c.members[leader]), ""}, somebody{c.t, dial(c.t, follower), ""}, follower.state.Data.Identity.MemberID
}

// duringBarrier makes a call at the member that is cut off. When the call waits for a barrier, duringBarrier runs meanwhile
// and heals the cut. It returns the error of the call.
func (c *island) duringBarrier(call func() error, meanwhile func()) error {
	c.t.Helper()
	before, done := c.barriers.Load(), make(chan error, 1)
	go func() { done <- call() }()
	require.Eventually(c.t, func() bool { return c.barriers.Load() > before }, time.Minute, time.Millisecond)
	meanwhile()
	c.cut.Store(0)
	return <-done
}

func TestWaitingStream_OutlivesItsToken(t *testing.T) {
	t.Parallel() // the test mostly waits
	c := newIsland(t, "jwt", 3)
	there, here, id := c.leaderAndFollower()
	there.enable()
	lease := must[pb.LeaseGrantResponse](there.login("root", "r"), "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 3600}).ID
	for method, messages := range map[string][2]any{
		"KV/RangeStream":        {&pb.RangeRequest{Key: []byte("k")}, &pb.RangeStreamResponse{}},
		"Lease/LeaseLeases":     {&pb.LeaseLeasesRequest{}, &pb.LeaseLeasesResponse{}},
		"Lease/LeaseTimeToLive": {&pb.LeaseTimeToLiveRequest{ID: lease, Keys: true}, &pb.LeaseTimeToLiveResponse{}},
	} {
		root := here.login("root", "r")
		c.cut.Store(id)
		err := c.duringBarrier(func() error { return root.exchange(method, messages[0], messages[1]) }, func() { c.later.Add(int64(time.Hour)) })
		if !lagged(err) {
			require.NoError(t, err, method)
		}
	}
}

func TestObserve_EndsWithItsSigningKeyAtAMemberThatLagged(t *testing.T) {
	t.Parallel() // the test mostly waits
	c := newIsland(t, "jwt", 3)
	there, here, id := c.leaderAndFollower()
	must[electionpb.CampaignResponse](here, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: []byte("l")})
	c.cut.Store(id)
	here.token = there.enable().token
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	stream := here.open(ctx, "/v3electionpb.Election/Observe")
	require.NoError(t, c.duringBarrier(func() error {
		if err := stream.SendMsg(&electionpb.LeaderRequest{Name: []byte("l")}); err != nil {
			return err
		}
		return stream.RecvMsg(&electionpb.LeaderResponse{})
	}, func() {}))
	c.writeKeys()
	require.ErrorContains(t, stream.RecvMsg(&electionpb.LeaderResponse{}), "invalid auth token")
}

// No permission covers a lease without keys, and a certificate does not end with its user.
func TestLaggingMember_KeepsLeasesFromADeletedUser(t *testing.T) {
	t.Parallel() // the test mostly waits
	ca, configs := member.NewAuthority(t, "ca"), steadyClusterOf(t, 3)
	for _, c := range configs {
		c.BcryptCost = 4
		c.ClientCertFile, c.ClientKeyFile = ca.Issue("member")
		c.ClientTrustedCAFile, c.ClientCertAuth = ca.File(), true
		c.ListenClientURLs = mustURLs("https://" + member.FreeAddress(t))
	}
	c, env := &cut{}, defaultEnvironment()
	env.sending = c.around
	members := startAllWith(t, configs, environments(len(configs), env))
	as := func(name string, m *Member) somebody {
		conn, err := grpc.NewClient("passthrough:///"+m.ClientAddresses()[0].String(), grpc.WithTransportCredentials(credentials.NewTLS(ca.Client(ca.Issue(name)))))
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		return somebody{t, conn, ""}
	}
	leader := leaderOf(t, members)
	follower := members[(leader+1)%3]
	root, bob := as("root", members[leader]), as("bob", follower)
	root.addUser("bob", "pw")
	root.enable()
	lease := must[pb.LeaseGrantResponse](bob, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 3600}).ID

	c.to.Store(follower.state.Data.Identity.MemberID)
	must[pb.AuthUserDeleteResponse](root, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: "bob"})
	answers, _ := c.call(t, follower, map[string]func() error{
		"revoke": func() error {
			return bob.exchange("Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: lease}, &pb.LeaseRevokeResponse{})
		},
		"list": func() error {
			return bob.exchange("Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, &pb.LeaseLeasesResponse{})
		},
	})
	for what, err := range answers {
		require.EqualError(t, err, permissionDenied, what)
	}
}

// The client needs the error before its deadline, to log in at another member.
func TestLaggingMember_RefusesALoginBeforeItsDeadline(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	root := somebody{t, dial(t, members[leader]), ""}.enable()
	here := somebody{t, dial(t, members[follower]), ""}.login("root", "r")
	c.to.Store(members[follower].state.Data.Identity.MemberID)
	root.addUser("bob", "pw")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	err := here.conn.Invoke(ctx, "/etcdserverpb.Auth/Authenticate", &pb.AuthenticateRequest{Name: "root", Password: "r"}, &pb.AuthenticateResponse{})
	require.True(t, lagged(err), "error: %v", err)
}
