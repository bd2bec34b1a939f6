package server

import (
	"bytes"
	"context"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
)

// send sends a request of the service KV, and returns when the member has checked its access. result waits for the answer.
func (s somebody) send(method string, request, response any) (result func() error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	s.t.Cleanup(cancel)
	call := s.open(ctx, "/etcdserverpb.KV/"+method)
	require.NoError(s.t, call.SendMsg(request))
	require.NoError(s.t, call.CloseSend())
	_, err := s.get("little") // a connection handles its requests in order
	require.NoError(s.t, err)
	return func() error { return call.RecvMsg(response) }
}

// occupyWorkers writes the key "large", and stops all workers of the member. Calls that need a worker, such as those that
// read this key, wait until release is called.
func occupyWorkers(c *island, root somebody) (release func()) {
	require.NoError(c.t, root.put("large", strings.Repeat("x", 1<<20)))
	released := make(chan struct{})
	release = sync.OnceFunc(func() { close(released) })
	c.t.Cleanup(release)
	c.admitted.Store(new(func() {
		if bytes.Contains(debug.Stack(), []byte("routineWork")) {
			<-released
		}
	}))
	root.conn = dial(c.t, c.members[0])
	put := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("other"), Value: make([]byte, 65<<10)}}
	for range 4 * (runtime.GOMAXPROCS(0) + runtime.NumCPU()) { // a worker proposes a transaction of this size
		root.send("Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: put}}}, &pb.TxnResponse{})
	}
	return release
}

func TestWaitingCall_EndsWhenTheSigningKeyIsRemoved(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "jwt")
	release := occupyWorkers(c, root)
	read := alice.send("Range", &pb.RangeRequest{Key: []byte("l"), RangeEnd: []byte("m")}, &pb.RangeResponse{})
	write := alice.send("Put", &pb.PutRequest{Key: []byte("large"), PrevKv: true}, &pb.PutResponse{})
	c.writeKeys()
	require.Eventually(t, func() bool { _, err := root.get("k"); return err != nil }, time.Minute, 10*time.Millisecond)
	release()
	require.EqualError(t, read(), invalidToken)
	require.EqualError(t, write(), invalidToken)
}

func TestWaitingCall_OutlivesItsTokenWhenOtherUsersChange(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "jwt")
	release := occupyWorkers(c, root)
	read := alice.send("Range", &pb.RangeRequest{Key: []byte("l"), RangeEnd: []byte("m")}, &pb.RangeResponse{})
	root.addRole("another")
	c.later.Add(int64(time.Hour))
	release()
	require.NoError(t, read())
}

// Calls without a deadline have equal headers, so the later ones pass the access check by the cache of their connection.
func TestWaitingCall_WithCachedHeadersOutlivesItsToken(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "jwt")
	c.later.Add(int64(time.Minute))
	renewed := alice.login("alice", "pw")
	release := occupyWorkers(c, root)
	var calls []grpc.ClientStream
	for range 5 {
		call := alice.open(t.Context(), "/etcdserverpb.KV/Range")
		require.NoError(t, call.SendMsg(&pb.RangeRequest{Key: []byte("l"), RangeEnd: []byte("m")}))
		require.NoError(t, call.CloseSend())
		calls = append(calls, call)
	}
	_, err := renewed.get("little") // replaces the last token of the connection
	require.NoError(t, err)
	root.addRole("another")
	c.later.Add(int64(time.Hour))
	release()
	for _, call := range calls {
		require.NoError(t, call.RecvMsg(&pb.RangeResponse{}))
	}
}

// A lagging member accepts a token after a barrier. Before the put is applied, a role is added and the token expires.
func TestWaitingCall_AtALaggingMemberOutlivesItsToken(t *testing.T) {
	t.Parallel() // the test mostly waits
	c := newIsland(t, "jwt", 3)
	leader := leaderOf(t, c.members)
	follower := c.members[(leader+1)%3]
	root := somebody{t, dial(t, c.members[leader]), ""}.enable()
	require.Eventually(t, func() bool { return follower.state.View().Auth.Enabled }, time.Minute, time.Millisecond)
	c.cut.Store(follower.state.Data.Identity.MemberID)
	root.addRole("missed")
	fresh := root.login("root", "r")
	fresh.conn = dial(t, follower)
	c.admitted.Store(new(func() {
		c.admitted.Store(nil)
		_, err := ask[pb.AuthRoleAddResponse](root, "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: "another"})
		assert.NoError(t, err)
		c.later.Add(int64(time.Hour))
	}))
	put := make(chan error, 1)
	go func() { put <- fresh.put("k", "v") }()
	require.Eventually(t, func() bool { return c.barriers.Load() > 0 }, time.Minute, time.Millisecond)
	c.cut.Store(0)
	require.NoError(t, <-put)
}

// The answer of one branch is too large. If a revoked user got that error, it would show the result of the comparison.
func TestWaitingCall_ComparesNothingWithoutPermission(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "simple")
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("later"), Target: pb.Compare_VERSION, Result: pb.Compare_GREATER}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("l")}}}},
	}
	for range 100 {
		sorted := &pb.RangeRequest{Key: []byte("l"), RangeEnd: []byte("m"), SortTarget: pb.RangeRequest_VALUE}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: sorted}})
	}
	release := occupyWorkers(c, root)
	write := alice.send("Txn", txn, &pb.TxnResponse{})
	must[pb.AuthUserRevokeRoleResponse](root, "Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: "alice", Role: "r"})
	require.NoError(t, root.put("later", "secret"))
	release()
	require.EqualError(t, write(), permissionDenied)
}

// The streams are not half-closed, so their clients must get an error that they retry.
func TestAuthWatch_AStopRepeatsNoRevocation(t *testing.T) {
	t.Parallel()
	m := start(t, authConfig(t))
	anon := somebody{t, dial(t, m), ""}
	var streams []*watching
	for range 20 { // a select chooses between the two errors at random
		w := anon.watch()
		w.create("k", "")
		w.next(func(r *pb.WatchResponse) bool { return r.Created })
		streams = append(streams, w)
	}
	anon.enable()
	for _, w := range streams {
		w.next(func(r *pb.WatchResponse) bool { return r.Canceled })
	}
	require.NoError(t, m.Close())
	for _, w := range streams {
		require.Equal(t, codes.Unavailable, status.Code(w.stream.RecvMsg(&pb.WatchResponse{})))
	}
}
