package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"regexp"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/authpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// A client logs in at one member, and makes calls at a member that lags. That member
// waits until it knows the token.
func TestLaggingMember_WaitsForANewToken(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	there, here := somebody{t, dial(t, members[leader]), ""}, dial(t, members[follower])
	root := there.enable()
	root.conn = here
	_, err := root.get("k")
	require.NoError(t, err, "the follower knows that authentication is enabled")

	c.to.Store(members[follower].state.Data.Identity.MemberID)
	fresh := there.login("root", "r")
	fresh.conn = here
	answers, early := c.call(t, members[follower], map[string]func() error{
		"serializable read": func() error { // needs nothing but the token
			_, err := ask[pb.RangeResponse](fresh, "KV/Range", &pb.RangeRequest{Key: []byte("k"), Serializable: true})
			return err
		},
		"list users": func() error {
			_, err := ask[pb.AuthUserListResponse](fresh, "Auth/UserList", &pb.AuthUserListRequest{})
			return err
		},
		"snapshot": func() error {
			return fresh.exchange("Maintenance/Snapshot", &pb.SnapshotRequest{}, &pb.SnapshotResponse{})
		},
		"watch": fresh.tryWatch,
		"add a member": func() error {
			_, err := ask[pb.MemberAddResponse](fresh, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
			return err
		},
	})
	for what, err := range answers {
		require.NoError(t, err, what)
	}
	require.Empty(t, early, "calls that did not wait")
}

// If users change between the check of a put and its entry, the member repeats the put.
// It must not do so after the deadline of the call.
func TestPut_IsNotRepeatedAfterItsDeadline(t *testing.T) {
	t.Parallel() // the test mostly waits
	configs := steadyClusterOf(t, 3)
	pipes, envs := make([]*pipe, len(configs)), environments(len(configs), defaultEnvironment())
	for i, c := range configs {
		c.BcryptCost = 4
		pipes[i] = &pipe{some: make(chan struct{}, 1)}
		envs[i].sending = pipes[i].around
	}
	members := startAllWith(t, configs, envs)
	leader := leaderOf(t, members)
	at, other := (leader+1)%3, (leader+2)%3
	there := somebody{t, dial(t, members[other]), ""}
	there.addRole("r", permission(authpb.Permission_READWRITE, "k", ""))
	there.addUser("alice", "pw", "r")
	root := there.enable()
	require.NoError(t, root.put("k", "root"))
	alice := there.login("alice", "pw")
	alice.conn = dial(t, members[at])
	_, err := alice.get("k")
	require.NoError(t, err)

	p := pipes[at]
	p.mu.Lock()
	p.shut = true
	p.mu.Unlock()
	for proposed := false; !proposed; { // on a busy machine the put may reach the member after its deadline
		alice.putInVain(members[at])
		select {
		case <-p.some:
			proposed = true
		default:
		}
	}
	root.addUser("somebody else", "pw")
	p.open()
	require.Never(t, func() bool {
		v, err := root.get("k")
		return err == nil && v != "root"
	}, time.Second, 50*time.Millisecond, "the put was repeated after its deadline")
}

// putInVain puts a key at a member that cannot do it now. It returns when the deadline of the call has passed at the member,
// too, which counts from the arrival of the call.
func (s somebody) putInVain(at *Member) {
	s.t.Helper()
	before := started(at)
	ctx, cancel := context.WithTimeout(s.with(s.t.Context()), 500*time.Millisecond)
	defer cancel()
	err := s.conn.Invoke(ctx, "/etcdserverpb.KV/Put", &pb.PutRequest{Key: []byte("k"), Value: []byte("late")}, &pb.PutResponse{})
	require.Equal(s.t, codes.DeadlineExceeded, status.Code(err))
	require.Eventually(s.t, func() bool { return started(at) > before && open(at) == 0 }, time.Minute, time.Millisecond)
}

// stranded returns a member with authentication enabled. The other members of its cluster
// are stopped.
func stranded(t *testing.T) (victim *Member) {
	t.Helper()
	configs := steadyClusterOf(t, 3)
	for _, c := range configs {
		c.BcryptCost = 4
	}
	members := startAll(t, configs)
	leader := leaderOf(t, members)
	victim = members[(leader+1)%3]
	anon := somebody{t, dial(t, members[leader]), ""}
	root := anon.enable()
	root.conn = dial(t, victim)
	_, err := root.get("k")
	require.NoError(t, err)
	for i, m := range members {
		if i != (leader+1)%3 {
			require.NoError(t, m.Close())
		}
	}
	return victim
}

// Calls with an unknown token wait for a read barrier, which takes long without a leader.
// The memory for waiting requests is limited.
func TestUnknownTokens_RequestsWaitInLimitedMemory(t *testing.T) {
	t.Parallel()
	victim := stranded(t)
	stranger := dial(t, victim)
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "token", "abcdefghijklmnop.18446744073709551615"), 5*time.Second)
	defer cancel()
	const requests, size = 300, 1 << 20
	message := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, size)}
	var wg sync.WaitGroup
	for range requests {
		wg.Go(func() { _ = stranger.Invoke(ctx, "/etcdserverpb.KV/Put", message, &pb.PutResponse{}) })
	}
	time.Sleep(2500 * time.Millisecond)
	runtime.GC()
	var profile bytes.Buffer
	require.NoError(t, pprof.Lookup("heap").WriteTo(&profile, 1))
	cancel()
	wg.Wait()
	kept := int64(0) // by the server; the client is in this process, too
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		for _, one := range regexp.MustCompile(`(?m)^\d+: (\d+) \[.*\n(?:#.*\n)*#.*KeepPayload`).FindAllStringSubmatch(stack, -1) {
			n, err := strconv.ParseInt(one[1], 10, 64)
			require.NoError(t, err)
			kept += n
		}
	}
	require.Less(t, kept, int64(64<<20), "bytes of waiting requests in the memory of the server, of %d", requests*size)
}

// The user of a client certificate promotes a learner at a follower. The follower
// forwards the call to the leader in the name of this user.
func TestMemberPromote_IsForwardedForTheCertificateUser(t *testing.T) {
	t.Parallel() // the test mostly waits
	ca := member.NewAuthority(t, "ca")
	configs := clusterOf(t, 2)
	for _, c := range configs {
		c.BcryptCost, c.StrictReconfigCheck = 4, false
		c.ClientCertFile, c.ClientKeyFile = ca.Issue("member")
		c.ClientTrustedCAFile, c.ClientCertAuth = ca.File(), true
		c.ListenClientURLs = mustURLs("https://" + member.FreeAddress(t))
	}
	members := startAll(t, configs)
	leader := leaderOf(t, members)
	as := func(m *Member) somebody {
		conn, err := grpc.NewClient("passthrough:///"+m.ClientAddresses()[0].String(), grpc.WithTransportCredentials(credentials.NewTLS(ca.Client(ca.Issue("root")))))
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		return somebody{t, conn, ""}
	}
	at, root := as(members[leader]), as(members[1-leader])
	at.addUser("root", "r", "root")
	must[pb.AuthEnableResponse](at, "Auth/AuthEnable", &pb.AuthEnableRequest{})
	added := must[pb.MemberAddResponse](at, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
	require.Eventually(t, func() bool {
		r, err := ask[pb.MemberListResponse](root, "Cluster/MemberList", &pb.MemberListRequest{})
		return err == nil && len(r.Members) == 3
	}, time.Minute, 20*time.Millisecond)
	_, err := ask[pb.MemberPromoteResponse](at, "Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: added.Member.ID})
	require.ErrorContains(t, err, "which is in sync with leader")
	_, err = ask[pb.MemberPromoteResponse](root, "Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: added.Member.ID})
	require.ErrorContains(t, err, "which is in sync with leader")
}

// An administrator is deleted. A member that lags must not let this user write, compact,
// raise alarms or add members.
func TestLaggingMember_RefusesADeletedAdministrator(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	there, here := somebody{t, dial(t, members[leader]), ""}, dial(t, members[follower])
	there.addUser("mallory", "pw", "root")
	root := there.enable()
	mallory := there.login("mallory", "pw")
	mallory.conn = here
	require.NoError(t, mallory.put("k", "v"))
	require.NoError(t, mallory.put("k", "w"))

	c.to.Store(members[follower].state.Data.Identity.MemberID)
	must[pb.AuthUserDeleteResponse](root, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: "mallory"})
	answers, _ := c.call(t, members[follower], map[string]func() error{
		"put": func() error { return mallory.put("k", "mallory") },
		"compact": func() error {
			_, err := ask[pb.CompactionResponse](mallory, "KV/Compact", &pb.CompactionRequest{Revision: 3})
			return err
		},
		"alarm": func() error {
			_, err := ask[pb.AlarmResponse](mallory, "Maintenance/Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1})
			return err
		},
		"add a member": func() error {
			_, err := ask[pb.MemberAddResponse](mallory, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
			return err
		},
	})
	for what, err := range answers {
		require.Error(t, err, what)
		require.Regexp(t, "permission denied|invalid auth token|user name not found", err.Error(), what)
	}
}

// exchange opens a stream, sends a request, and receives the first response.
func (s somebody) exchange(method string, req, res any) error {
	ctx, cancel := context.WithTimeout(s.with(s.t.Context()), time.Minute)
	defer cancel()
	stream, err := s.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/etcdserverpb."+method)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(req); err != nil && !errors.Is(err, io.EOF) { // RecvMsg returns the error
		return err
	}
	return stream.RecvMsg(res)
}

// tryWatch creates a watch of k, and returns the reason if it is refused.
func (s somebody) tryWatch() error {
	var res pb.WatchResponse
	create := &pb.WatchCreateRequest{Key: []byte("k")}
	err := s.exchange("Watch/Watch", &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}, &res)
	if err == nil && res.Canceled {
		err = errors.New(res.CancelReason)
	}
	return err
}

// A user gets a permission. A member that lags waits until it has applied this change,
// and then serves the user.
func TestLaggingMember_AdmitsANewPermission(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	there, here := somebody{t, dial(t, members[leader]), ""}, dial(t, members[follower])
	there.addRole("r", permission(authpb.Permission_READWRITE, "k", "l"))
	there.addUser("bob", "pw")
	root := there.enable()
	lease := must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 600})
	must[pb.PutResponse](root, "KV/Put", &pb.PutRequest{Key: []byte("k"), Lease: lease.ID})
	revoked := must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 600})
	must[pb.PutResponse](root, "KV/Put", &pb.PutRequest{Key: []byte("k2"), Lease: revoked.ID})
	bob := there.login("bob", "pw")
	bob.conn = here
	requests := map[string]func() error{
		"put": func() error { return bob.put("k", "v") },
		"delete": func() error {
			_, err := ask[pb.DeleteRangeResponse](bob, "KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("k")})
			return err
		},
		"txn": func() error {
			op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k")}}}
			_, err := ask[pb.TxnResponse](bob, "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{op}})
			return err
		},
		"large txn": func() error {
			op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 100<<10)}}}
			_, err := ask[pb.TxnResponse](bob, "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{op}})
			return err
		},
		"lease revoke": func() error {
			_, err := ask[pb.LeaseRevokeResponse](bob, "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: revoked.ID})
			return err
		},
		"time to live": func() error {
			_, err := ask[pb.LeaseTimeToLiveResponse](bob, "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: lease.ID, Keys: true})
			return err
		},
		"keep-alive": func() error {
			return bob.exchange("Lease/LeaseKeepAlive", &pb.LeaseKeepAliveRequest{ID: lease.ID}, &pb.LeaseKeepAliveResponse{})
		},
		"watch": bob.tryWatch,
	}
	for what, do := range requests {
		require.ErrorContains(t, do(), "permission denied", what)
	}

	c.to.Store(members[follower].state.Data.Identity.MemberID)
	must[pb.AuthUserGrantRoleResponse](root, "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "bob", Role: "r"})
	answers, early := c.call(t, members[follower], requests)
	for what, err := range answers {
		require.NoError(t, err, what)
	}
	require.Empty(t, early, "calls that did not wait")
}

// A client logs in at one member and writes at another one. The put waits on a worker for
// a read barrier, while the goroutine of the connection goes on. This is for the race
// detector.
func TestLaggingMember_NewTokensRace(t *testing.T) {
	t.Parallel()
	members, leader, follower, _ := lagging(t)
	there, here := somebody{t, dial(t, members[leader]), ""}, dial(t, members[follower])
	there.enable()
	for range 60 {
		fresh := there.login("root", "r")
		fresh.conn = here
		require.NoError(t, fresh.put("k", "v"))
	}
}

// Authentication is enabled. A member that lags must not let clients without a user
// write, compact or add members.
func TestLaggingMember_RefusesCallsWithoutAUser(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	there, stranger := somebody{t, dial(t, members[leader]), ""}, somebody{t, dial(t, members[follower]), ""}
	require.NoError(t, stranger.put("k", "v"))
	require.NoError(t, stranger.put("k", "w"))
	c.to.Store(members[follower].state.Data.Identity.MemberID)
	there.enable()
	answers, _ := c.call(t, members[follower], map[string]func() error{
		"put": func() error { return stranger.put("k", "stranger") },
		"compact": func() error {
			_, err := ask[pb.CompactionResponse](stranger, "KV/Compact", &pb.CompactionRequest{Revision: 3})
			return err
		},
		"add a member": func() error {
			_, err := ask[pb.MemberAddResponse](stranger, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
			return err
		},
	})
	for what, err := range answers {
		require.EqualError(t, err, userEmpty, "%s without a user, after authentication was enabled", what)
	}
}

// A user without a password is deleted, and created again with one. A member that lags
// then gets a change of this password. If the change succeeds, the new password must be
// valid.
func TestLaggingMember_ChangesThePasswordOfANewUser(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	there := somebody{t, dial(t, members[leader]), ""}
	must[pb.AuthUserAddResponse](there, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "alice", Options: &authpb.UserAddOptions{NoPassword: true}})
	root := there.enable()
	here := root
	here.conn = dial(t, members[follower])
	_, err := here.get("k")
	require.NoError(t, err)
	c.to.Store(members[follower].state.Data.Identity.MemberID)
	must[pb.AuthUserDeleteResponse](root, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: "alice"})
	root.addUser("alice", "old")
	answers, _ := c.call(t, members[follower], map[string]func() error{"change": func() error {
		_, err := ask[pb.AuthUserChangePasswordResponse](here, "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "alice", Password: "new"})
		return err
	}})
	want := "new"
	if answers["change"] != nil {
		want = "old"
	}
	_, err = ask[pb.AuthenticateResponse](there, "Auth/Authenticate", &pb.AuthenticateRequest{Name: "alice", Password: want})
	require.NoError(t, err, "with the password %q", want)
}

// A request with a token that the member does not know yet waits for newer users. It must
// not start after the deadline of the call.
func TestLaggingMember_DropsWaitingCallsAtTheirDeadline(t *testing.T) {
	t.Parallel() // the test mostly waits
	members, leader, follower, c := lagging(t)
	there, here := somebody{t, dial(t, members[leader]), ""}, dial(t, members[follower])
	root := there.enable()
	require.NoError(t, root.put("k", "root"))
	early := root
	early.conn = here
	_, err := early.get("k")
	require.NoError(t, err)
	c.to.Store(members[follower].state.Data.Identity.MemberID)
	fresh := there.login("root", "r")
	fresh.conn = here
	fresh.putInVain(members[follower])
	c.to.Store(0)
	require.Never(t, func() bool {
		v, err := root.get("k")
		return err == nil && v != "root"
	}, 2*time.Second, 50*time.Millisecond, "the put was started after its deadline")
}

// An administrator gets a new password, because a thief has a token. The change is acknowledged. A
// member that has not applied the change yet does not let that token administer users, revoke
// leases or watch. Later checks of such calls look only at the name of the user.
func TestLaggingMember_RefusesTheOldTokenOfAnAdministrator(t *testing.T) {
	t.Parallel() // it waits, mostly
	members, leader, follower, c := lagging(t)
	there := somebody{t, dial(t, members[leader]), ""}
	there.addUser("admin", "pw", "root")
	root := there.enable()
	thief := there.login("admin", "pw")
	thief.conn = dial(t, members[follower])
	lease := must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 600})
	require.NoError(t, thief.put("k", "v"), "this member knows the token")

	c.to.Store(members[follower].state.Data.Identity.MemberID)
	must[pb.AuthUserChangePasswordResponse](root, "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "admin", Password: "new"})
	requests := map[string]func() error{
		"Watch": thief.tryWatch,
		"LeaseRevoke": func() error {
			_, err := ask[pb.LeaseRevokeResponse](thief, "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: lease.ID})
			return err
		},
		"UserAdd": func() error {
			_, err := ask[pb.AuthUserAddResponse](thief, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "eve", Password: "x"})
			return err
		},
		"UserChangePassword": func() error {
			_, err := ask[pb.AuthUserChangePasswordResponse](thief, "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "root", Password: "x"})
			return err
		},
		"UserDelete": func() error {
			_, err := ask[pb.AuthUserDeleteResponse](thief, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: "admin"})
			return err
		},
		"RoleAdd": func() error {
			_, err := ask[pb.AuthRoleAddResponse](thief, "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: "r"})
			return err
		},
		"AuthDisable": func() error {
			_, err := ask[pb.AuthDisableResponse](thief, "Auth/AuthDisable", &pb.AuthDisableRequest{})
			return err
		},
	}
	answers, _ := c.call(t, members[follower], requests)
	for what, err := range answers {
		assert.EqualError(t, err, invalidToken, what)
	}
}
