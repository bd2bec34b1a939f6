package server

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/authpb"
	"etcd.alt/api/electionpb"
	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/token"
)

// A watcher is created while authentication is disabled. It is checked when
// authentication is enabled again, although its user has the same permissions as before.
func TestWatch_IsCheckedWhenAuthIsEnabled(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addRole("r", permission(authpb.Permission_READ, "a", ""))
	anon.addUser("alice", "pw", "r")
	root := anon.enable()
	alice := anon.login("alice", "pw")
	w := alice.watch()
	w.create("a", "")
	w.next(func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled })
	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	w.create("secret", "")
	w.next(func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled })
	must[pb.AuthEnableResponse](anon, "Auth/AuthEnable", &pb.AuthEnableRequest{})
	root = anon.login("root", "r")
	require.NoError(t, root.put("secret", "of root's"))
	r := &pb.WatchResponse{}
	require.NoError(t, w.stream.RecvMsg(r))
	require.True(t, r.Canceled, "the watcher is cancelled: %v", r)
}

// A permission is revoked while its user creates other watchers on the same stream.
func TestWatch_PermissionIsRevokedUnderLoad(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addRole("r", permission(authpb.Permission_READ, "b", ""))
	anon.addUser("alice", "pw", "r")
	anon.addRole("many", permission(authpb.Permission_READ, "z", ""))
	const others = 100
	for i := range others {
		anon.addUser(fmt.Sprint("u", i), "pw", "many")
	}
	root := anon.enable()
	alice := anon.login("alice", "pw")
	for i := range others {
		one := anon.login(fmt.Sprint("u", i), "pw")
		w := one.watch()
		w.create("z", "")
	}
	kept := 0
	for round := range 15 {
		must[pb.AuthRoleGrantPermissionResponse](root, "Auth/RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: permission(authpb.Permission_READ, "a", "")})
		w := alice.watch()
		w.create("a", "")
		w.next(func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled && r.WatchId == 0 })
		var told atomic.Bool
		var ended, busy atomic.Bool
		var wg sync.WaitGroup
		stop := make(chan struct{})
		go func() { // until the stream ends, with the test
			for {
				r := &pb.WatchResponse{}
				if w.stream.RecvMsg(r) != nil {
					return
				}
				if r.WatchId > 3 {
					busy.Store(true)
				}
				if r.WatchId == 0 && r.Canceled {
					ended.Store(true)
				}
				if len(r.Events) > 0 && strings.HasPrefix(string(r.Events[0].Kv.Value), "secret") && r.WatchId == 0 {
					told.Store(true)
				}
			}
		}()
		wg.Go(func() {
			for i := int64(1); ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				_ = w.stream.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("b"), WatchId: i}}})
				_ = w.stream.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: i}}})
			}
		})
		require.Eventually(t, busy.Load, time.Minute, time.Millisecond)
		must[pb.AuthRoleRevokePermissionResponse](root, "Auth/RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("a")})
		require.NoError(t, root.put("a", fmt.Sprint("secret", round)))
		require.Eventually(t, ended.Load, time.Minute, time.Millisecond)
		close(stop)
		wg.Wait()
		if told.Load() {
			kept++
		}
	}
	require.Zero(t, kept, "rounds in which alice got an event from after the revocation")
}

// Each new watcher needs a valid token, even on an open stream.
func TestWatch_NewWatcherNeedsAValidToken(t *testing.T) {
	for _, kind := range []string{"jwt", "simple"} {
		t.Run(kind, func(t *testing.T) {
			c := newIsland(t, kind, 1)
			anon := somebody{t, dial(t, c.members[0]), ""}
			anon.addRole("r", permission(authpb.Permission_READ, "a", ""), permission(authpb.Permission_READ, "b", ""))
			anon.addUser("alice", "pw", "r")
			anon.enable()
			alice := anon.login("alice", "pw")
			alice.conn = dial(t, c.members[0]) // a connection of its own
			w := alice.watch()
			w.create("a", "")
			w.next(func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled })
			c.later.Add(int64(24 * time.Hour))
			w.create("b", "")
			r := &pb.WatchResponse{}
			require.NoError(t, w.stream.RecvMsg(r))
			_, err := alice.get("a")
			require.EqualError(t, err, invalidToken)
			require.True(t, r.Canceled && r.CancelReason == invalidToken, "the token expired a day ago: %v", r)
		})
	}
}

// A member does not start if it cannot read the keys of its tokens.
func TestAuthToken_MissingKeyFile(t *testing.T) {
	c := authConfig(t)
	var err error
	c.AuthToken, err = token.Parse("jwt,sign-method=RS512,priv-key=/nowhere/app.rsa")
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = Start(ctx, c, zap.NewNop())
	require.ErrorContains(t, err, "--auth-token")
}

func TestAuditLog_HasTheResultOfEachWatcher(t *testing.T) {
	c := authConfig(t)
	c.AuditLog = filepath.Join(t.TempDir(), "audit.json")
	m := start(t, c)
	anon := somebody{t, dial(t, m), ""}
	w := anon.watch()
	for range 2 {
		require.NoError(t, w.stream.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), WatchId: 7}}}))
	}
	w.next(func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled })
	w.next(func(r *pb.WatchResponse) bool { return r.Created && r.Canceled })
	require.NoError(t, m.Close())
	written, err := os.ReadFile(c.AuditLog)
	require.NoError(t, err)
	ok := 0
	for line := range strings.Lines(string(written)) {
		var r struct {
			RPC, Verdict string
			Keys         []any
		}
		require.NoError(t, json.Unmarshal([]byte(line), &r))
		if strings.HasSuffix(r.RPC, "Watch/Watch") && len(r.Keys) > 0 && r.Verdict == "OK" {
			ok++
		}
	}
	require.Equal(t, 1, ok, "%s", written)
}

func TestPermissions_AreSharedByUsersWithTheSameRoles(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addRole("r")
	const perms, people = 500, 500
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			for i := g; i < perms; i += 8 {
				must[pb.AuthRoleGrantPermissionResponse](anon, "Auth/RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: permission(authpb.Permission_READWRITE, fmt.Sprintf("app/%06d/", i), fmt.Sprintf("app/%06d0", i))})
			}
		})
		wg.Go(func() {
			for i := g; i < people; i += 8 {
				anon.addUser(fmt.Sprint("u", i), "pw", "r")
			}
		})
	}
	wg.Wait()
	anon.enable()
	heap := func() int64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	v := m.state.View().Auth
	before := heap()
	for i := range people {
		require.True(t, v.Rights(fmt.Sprint("u", i)).May(auth.Write, []byte("app/000001/x"), nil))
	}
	require.Less(t, heap()-before, int64(16<<20), "bytes of the permissions of all users; View.Bytes returns %d", v.Bytes())
	runtime.KeepAlive(v)
}

// waitsForALock lets root hold the lock l and alice wait for it. held is the response to
// root, and done gets the result of alice's call.
func waitsForALock(root, alice somebody) (held *lockpb.LockResponse, done chan error) {
	t := root.t
	t.Helper()
	lease := must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 1000}).ID
	other := must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 1000}).ID
	held = must[lockpb.LockResponse](root, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: other})
	done = make(chan error, 1)
	go func() {
		_, err := ask[lockpb.LockResponse](alice, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: lease})
		done <- err
	}()
	require.Eventually(t, func() bool {
		return must[pb.RangeResponse](root, "KV/Range", &pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0"), CountOnly: true}).Count == 2
	}, time.Minute, 5*time.Millisecond)
	return held, done
}

// A client waits for a lock for longer than its token is valid. It gets the lock, even if
// another token was used on the connection meanwhile.
func TestALockOutlivesItsToken(t *testing.T) {
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprint("shared connection ", shared), func(t *testing.T) {
			c := newIsland(t, "jwt", 1)
			anon := somebody{t, dial(t, c.members[0]), ""}
			anon.addRole("r", permission(authpb.Permission_READWRITE, "l", "m"))
			anon.addUser("alice", "pw", "r")
			root := anon.enable()
			alice := anon.login("alice", "pw")
			alice.conn = dial(t, c.members[0])
			held, done := waitsForALock(root, alice)
			c.later.Add(int64(time.Hour))
			if shared {
				second := anon.login("alice", "pw")
				second.conn = alice.conn
				require.NoError(t, second.put("l1", "v"))
			}
			root = anon.login("root", "r")
			must[lockpb.UnlockResponse](root, "/v3lockpb.Lock/Unlock", &lockpb.UnlockRequest{Key: held.Key})
			require.NoError(t, <-done)
			left := must[pb.RangeResponse](root, "KV/Range", &pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0"), CountOnly: true}).Count
			require.EqualValues(t, 1, left, "keys in the queue")
		})
	}
}

// aliceAndRoot starts a member with the given kind of token. alice may read and write the
// keys that begin with l.
func aliceAndRoot(t *testing.T, kind string) (c *island, alice, root somebody) {
	t.Helper()
	c = newIsland(t, kind, 1)
	anon := somebody{t, dial(t, c.members[0]), ""}
	anon.addRole("r", permission(authpb.Permission_READWRITE, "l", "m"))
	anon.addUser("alice", "pw", "r")
	root = anon.enable()
	return c, anon.login("alice", "pw"), root
}

// keysOfTheLock returns the number of keys in the queue of the lock l.
func keysOfTheLock(root somebody) int64 {
	root.t.Helper()
	return must[pb.RangeResponse](root, "KV/Range", &pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0"), CountOnly: true}).Count
}

// A client waits for a lock while the signing keys of its token are replaced, as after a
// theft. Its call ends while the lock is still held, and its key leaves the queue.
func TestALockDoesNotOutliveTheKeysOfItsToken(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "jwt")
	_, done := waitsForALock(root, alice)
	c.writeKeys()
	require.ErrorContains(t, <-done, "invalid auth token")
	root = somebody{t, root.conn, ""}.login("root", "r")
	require.EqualValues(t, 1, keysOfTheLock(root), "only the key of the holder")
}

func TestObserve_EndsWhenTheSigningKeyIsRemoved(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "jwt")
	must[electionpb.CampaignResponse](root, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: []byte("l")})
	ctx, cancel := context.WithTimeout(alice.with(t.Context()), time.Minute)
	defer cancel()
	stream, err := alice.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/v3electionpb.Election/Observe")
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(&electionpb.LeaderRequest{Name: []byte("l")}))
	require.NoError(t, stream.CloseSend())
	require.NoError(t, stream.RecvMsg(&electionpb.LeaderResponse{}))
	c.writeKeys()
	require.ErrorContains(t, stream.RecvMsg(&electionpb.LeaderResponse{}), "invalid auth token")
}

// The key of a refused call would otherwise hold the lock for as long as its lease lives.
func TestLock_LeavesNoKeyAfterANewPassword(t *testing.T) {
	for _, kind := range []string{"simple", "jwt"} {
		t.Run(kind, func(t *testing.T) {
			_, alice, root := aliceAndRoot(t, kind)
			held, done := waitsForALock(root, alice)
			must[pb.AuthUserChangePasswordResponse](root, "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "alice", Password: "new"})
			must[lockpb.UnlockResponse](root, "/v3lockpb.Lock/Unlock", &lockpb.UnlockRequest{Key: held.Key})
			require.ErrorContains(t, <-done, "invalid auth token")
			require.Zero(t, keysOfTheLock(root))
		})
	}
}

// The deletion of a refused call's key has only the present permissions of the user.
func TestLock_DeletesNoKeyWithoutPermission(t *testing.T) {
	_, alice, root := aliceAndRoot(t, "jwt")
	_, done := waitsForALock(root, alice)
	must[pb.AuthUserRevokeRoleResponse](root, "Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: "alice", Role: "r"})
	require.ErrorContains(t, <-done, "permission denied")
	require.EqualValues(t, 2, keysOfTheLock(root))
}

// Tokens end when authentication is disabled, but a waiting call then needs none.
func TestLock_WaitsOnWhenAuthIsDisabled(t *testing.T) {
	_, alice, root := aliceAndRoot(t, "simple")
	held, done := waitsForALock(root, alice)
	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	must[lockpb.UnlockResponse](somebody{t, root.conn, ""}, "/v3lockpb.Lock/Unlock", &lockpb.UnlockRequest{Key: held.Key})
	require.NoError(t, <-done)
}

// Clients log in again only after the exact text.
func TestLock_FailsWithAPlainErrorWhenAuthIsEnabled(t *testing.T) {
	_, alice, root := aliceAndRoot(t, "simple")
	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	anon := somebody{t, root.conn, ""}
	_, done := waitsForALock(anon, alice)
	must[pb.AuthEnableResponse](anon, "Auth/AuthEnable", &pb.AuthEnableRequest{})
	require.Equal(t, errs.InvalidAuthToken.Error(), status.Convert(<-done).Message())
}

// Connections that are idle while users change keep no old users and permissions in
// memory.
func TestIdleConnections_KeepNoOldUsers(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addRole("r")
	const perms, people, idle = 50, 200, 200
	for i := range perms {
		must[pb.AuthRoleGrantPermissionResponse](anon, "Auth/RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: permission(authpb.Permission_READWRITE, fmt.Sprintf("app/%06d/", i), fmt.Sprintf("app/%06d0", i))})
	}
	for i := range people {
		anon.addUser(fmt.Sprint("u", i), "pw", "r")
	}
	root := anon.enable()
	var one somebody
	for i := range people {
		one = anon.login(fmt.Sprint("u", i), "pw")
		w := one.watch()
		w.create("app/000001/x", "")
		w.next(func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled })
	}
	conns := make([]somebody, idle)
	for i := range conns {
		conns[i] = one
		conns[i].conn = dial(t, m)
		_, err := conns[i].get("app/000001/x")
		require.NoError(t, err)
	}
	heap := func() int64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	before := heap()
	for i := range conns {
		root.addRole(fmt.Sprint("any", i))
		_, err := conns[i].get("app/000001/x")
		require.NoError(t, err)
	}
	require.Less(t, heap()-before, int64(24<<20), "bytes for %d idle connections and as many changes", idle)
}

// Small requests with large headers and unknown tokens wait in limited memory.
func TestUnknownTokens_HeadersWaitInLimitedMemory(t *testing.T) {
	victim := stranded(t)
	stranger := dial(t, victim)
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "token", "abcdefghijklmnop.18446744073709551615", "x", strings.Repeat("x", 60<<10)), 2*time.Minute)
	defer cancel()
	const requests = 1000
	var wg sync.WaitGroup
	var mu sync.Mutex
	said := map[string]int{}
	for range requests {
		wg.Go(func() {
			err := stranger.Invoke(ctx, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("k")}, &pb.RangeResponse{})
			mu.Lock()
			said[status.Convert(err).Message()]++
			mu.Unlock()
		})
	}
	// 16 MiB may wait, which is about 130 requests.
	require.Eventually(t, func() bool {
		mu.Lock()
		defer mu.Unlock()
		return said["etcdserver: too many requests"] > requests/2
	}, time.Minute, 10*time.Millisecond)
	cancel()
	wg.Wait()
	// Calls that have ended free their share, soon after their clients know the end.
	require.Eventually(t, func() bool {
		again, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "token", "abcdefghijklmnop.18446744073709551615"), 500*time.Millisecond)
		defer cancel()
		err := stranger.Invoke(again, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("k")}, &pb.RangeResponse{})
		return status.Code(err) == codes.DeadlineExceeded
	}, time.Minute, 10*time.Millisecond)
}

// Without read permission for the keys of an election, a user gets no information about
// its leader.
func TestElection_LeaderNeedsReadPermission(t *testing.T) {
	m := start(t, authConfig(t))
	anon := somebody{t, dial(t, m), ""}
	anon.addRole("w", permission(authpb.Permission_WRITE, "e", "f"))
	anon.addUser("alice", "pw", "w")
	root := anon.enable()
	lease := must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 1000}).ID
	must[electionpb.CampaignResponse](root, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: []byte("e"), Lease: lease, Value: []byte("secret")})
	alice := anon.login("alice", "pw")
	_, err := ask[electionpb.LeaderResponse](alice, "/v3electionpb.Election/Leader", &electionpb.LeaderRequest{Name: []byte("e")})
	require.ErrorContains(t, err, "permission denied")
	stream, err := alice.conn.NewStream(alice.with(t.Context()), &grpc.StreamDesc{ServerStreams: true}, "/v3electionpb.Election/Observe")
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(&electionpb.LeaderRequest{Name: []byte("e")}))
	require.NoError(t, stream.CloseSend())
	require.ErrorContains(t, stream.RecvMsg(&electionpb.LeaderResponse{}), "permission denied")
}

// A member that lags asks the leader for the keys of a lease. It checks the permissions
// for them in a state that is as new.
func TestLaggingMember_ChecksNewKeysOfALease(t *testing.T) {
	t.Parallel() // the test mostly waits
	c := newIsland(t, "simple", 3)
	at := (leaderOf(t, c.members) + 1) % 3
	here := somebody{t, dial(t, c.members[at]), ""}
	there := somebody{t, dial(t, c.members[(at+2)%3]), ""}
	if (at+2)%3 != leaderOf(t, c.members) {
		there.conn = dial(t, c.members[leaderOf(t, c.members)])
	}
	here.addRole("r", permission(authpb.Permission_READ, "k", ""))
	here.addUser("alice", "pw", "r")
	root := there.enable()
	lease := must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 1000}).ID
	alice := here.login("alice", "pw")
	_, err := ask[pb.LeaseTimeToLiveResponse](alice, "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true})
	require.NoError(t, err)
	c.cut.Store(c.members[at].state.Data.Identity.MemberID)
	must[pb.PutResponse](root, "KV/Put", &pb.PutRequest{Key: []byte("secret"), Lease: lease})
	heal := time.AfterFunc(300*time.Millisecond, func() { c.cut.Store(0) })
	defer heal.Stop()
	keys := func() error {
		_, err := ask[pb.LeaseTimeToLiveResponse](alice, "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true})
		return err
	}
	require.EqualError(t, caughtUp(keys(), keys), permissionDenied)
}

// UserAdd without a name fails with the same error as a call without a user. The member
// must not repeat the call for that reason.
func TestUserAdd_WithoutAName(t *testing.T) {
	anon := somebody{t, dial(t, start(t, authConfig(t))), ""}
	for range 2 {
		_, err := ask[pb.AuthUserAddResponse](anon, "Auth/UserAdd", &pb.AuthUserAddRequest{Password: "x"})
		require.EqualError(t, err, userEmpty)
		if anon.token == "" {
			anon = anon.enable()
		}
	}
}
