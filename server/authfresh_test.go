package server

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"etcd.alt/api/authpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// A user gets the role root, and another user is made for a client certificate. Both are
// acknowledged. A member that has not applied them yet does not refuse their calls.
func TestLaggingMember_AdmitsFreshUsersAndAdministrators(t *testing.T) {
	t.Parallel() // the test mostly waits
	ca := member.NewAuthority(t, "ca")
	c := &cut{}
	configs := steadyClusterOf(t, 3)
	for _, one := range configs {
		one.BcryptCost = 4
		one.ClientCertFile, one.ClientKeyFile = ca.Issue("member")
		one.ClientTrustedCAFile, one.ClientCertAuth = ca.File(), true
		one.ListenClientURLs = mustURLs("https://" + member.FreeAddress(t))
	}
	env := defaultEnvironment()
	env.sending = c.around
	members := startAllWith(t, configs, environments(len(configs), env))
	leader := leaderOf(t, members)
	follower := members[(leader+1)%3]
	as := func(m *Member, name string) somebody {
		config := ca.Client(ca.Issue(name))
		conn, err := grpc.NewClient("passthrough:///"+m.ClientAddresses()[0].String(), grpc.WithTransportCredentials(credentials.NewTLS(config)))
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		return somebody{t, conn, ""}
	}
	there := as(members[leader], "root")
	there.addRole("r", permission(authpb.Permission_READWRITE, "k", "l"))
	there.addUser("bob", "pw")
	root := there.enable()
	bob, alice := there.login("bob", "pw"), as(follower, "alice")
	bob.conn = as(follower, "bob").conn
	_, err := bob.get("k")
	require.ErrorContains(t, err, "permission denied", "the follower knows that authentication is enabled")
	requests := map[string]func() error{
		"add a role": func() error {
			_, err := ask[pb.AuthRoleAddResponse](bob, "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: "new"})
			return err
		},
		"hash": func() error {
			_, err := ask[pb.HashKVResponse](bob, "Maintenance/HashKV", &pb.HashKVRequest{})
			return err
		},
		"put": func() error { return alice.put("k", "v") },
		"grant a lease": func() error {
			_, err := ask[pb.LeaseGrantResponse](alice, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 60})
			return err
		},
		"keep-alive": func() error {
			return alice.exchange("Lease/LeaseKeepAlive", &pb.LeaseKeepAliveRequest{ID: 7}, &pb.LeaseKeepAliveResponse{})
		},
		"time to live": func() error {
			_, err := ask[pb.LeaseTimeToLiveResponse](alice, "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true})
			return err
		},
	}
	for what, do := range requests {
		require.ErrorContains(t, do(), "permission denied", what)
	}

	c.to.Store(follower.state.Data.Identity.MemberID)
	must[pb.AuthUserGrantRoleResponse](root, "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "bob", Role: "root"})
	must[pb.AuthUserAddResponse](root, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "alice", Options: &authpb.UserAddOptions{NoPassword: true}})
	must[pb.AuthUserGrantRoleResponse](root, "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "alice", Role: "r"})
	answers, early := c.call(t, follower, requests)
	for what, err := range answers {
		require.NoError(t, err, what)
	}
	require.Empty(t, early, "calls that did not wait")
}

// Authentication is disabled, and that is acknowledged. A member that has not applied it yet does not
// refuse calls without a user.
func TestLaggingMember_AdmitsCallsWithoutAUser(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	there, stranger := somebody{t, dial(t, members[leader]), ""}, somebody{t, dial(t, members[follower]), ""}
	root := there.enable()
	here := root
	here.conn = stranger.conn
	_, err := here.get("k")
	require.NoError(t, err, "the follower knows that authentication is enabled")
	requests := map[string]func() error{
		"get": func() error { _, err := stranger.get("k"); return err },
		"put": func() error { return stranger.put("k", "v") },
		"time to live": func() error {
			_, err := ask[pb.LeaseTimeToLiveResponse](stranger, "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: 7})
			return err
		},
		"watch": func() error {
			var res pb.WatchResponse
			create := &pb.WatchCreateRequest{Key: []byte("k")}
			err := stranger.exchange("Watch/Watch", &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}, &res)
			if err == nil && res.Canceled {
				err = errors.New(res.CancelReason)
			}
			return err
		},
	}
	for what, do := range requests {
		require.ErrorContains(t, do(), "user name is empty", what)
	}

	c.to.Store(members[follower].state.Data.Identity.MemberID)
	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	answers, early := c.call(t, members[follower], requests)
	for what, err := range answers {
		require.NoError(t, err, what)
	}
	require.Empty(t, early, "calls that did not wait")
}
