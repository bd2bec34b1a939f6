package server

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/wire"
)

// open starts a call of any method without a request.
func (s somebody) open(ctx context.Context, path string) grpc.ClientStream {
	s.t.Helper()
	stream, err := s.conn.NewStream(s.with(ctx), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, path)
	require.NoError(s.t, err)
	return stream
}

// A client may open calls long before it sends their requests. The access check belongs to the
// request: an administrator who was removed in between has no access any more.
func TestAccess_IsCheckedWhenTheRequestArrives(t *testing.T) {
	m := start(t, authConfig(t))
	anon := somebody{t, dial(t, m), ""}
	anon.addUser("mallory", "pw", "root")
	root := anon.enable()
	mallory := anon.login("mallory", "pw")
	calls := map[string]grpc.ClientStream{}
	requests := map[string]any{}
	before := started(m)
	for _, method := range wire.Methods() {
		if strings.Contains(" "+openMethods+" Watch MemberAdd ", " "+method.Name+" ") {
			continue // open to all, or checked for each message in other tests
		}
		calls[method.Path], requests[method.Path] = mallory.open(t.Context(), method.Path), method.Request.New().Interface()
	}
	require.Eventually(t, func() bool { return started(m) == before+uint64(len(calls)) }, time.Minute, time.Millisecond)
	time.Sleep(50 * time.Millisecond) // a check that does not wait for the request is over by then
	must[pb.AuthUserDeleteResponse](root, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: "mallory"})
	for path, call := range calls {
		require.NoError(t, call.SendMsg(requests[path]), path)
		require.NoError(t, call.CloseSend(), path)
		require.Equal(t, "etcdserver: invalid auth token", status.Convert(call.RecvMsg(&pb.SnapshotResponse{})).Message(), path)
	}
}

// A snapshot may wait for others that are being sent. Its user may lose the role root meanwhile.
func TestSnapshot_IsCheckedWhenItIsMade(t *testing.T) {
	m := start(t, authConfig(t))
	anon := somebody{t, dial(t, m), ""}
	anon.addUser("mallory", "pw", "root")
	root := anon.enable()
	for i := range 6 {
		require.NoError(t, root.put(string(rune('a'+i)), strings.Repeat("x", 1<<20)))
	}
	snapshot := func(s somebody, ctx context.Context) grpc.ClientStream {
		call := s.open(ctx, "/etcdserverpb.Maintenance/Snapshot")
		require.NoError(t, call.SendMsg(&pb.SnapshotRequest{}))
		require.NoError(t, call.CloseSend())
		return call
	}
	busy, stop := context.WithCancel(t.Context())
	for range 4 { // as many as are sent at the same time; their client does not read on
		require.NoError(t, snapshot(root, busy).RecvMsg(&pb.SnapshotResponse{}))
	}
	mallory := anon.login("mallory", "pw")
	before := started(m)
	waiting := snapshot(mallory, t.Context())
	require.Eventually(t, func() bool { return started(m) == before+1 }, time.Minute, time.Millisecond)
	time.Sleep(50 * time.Millisecond) // it waits for its turn by then
	must[pb.AuthUserDeleteResponse](root, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: "mallory"})
	stop()
	require.EqualError(t, waiting.RecvMsg(&pb.SnapshotResponse{}), invalidToken)
}

// Users change whenever a put is proposed. The put is repeated, but not for ever. Its error then
// shows that it had no effect, so that clients can repeat it.
func TestPut_OvertakenByChangesOfUsersTooOften(t *testing.T) {
	t.Parallel() // it waits, mostly
	c := authConfig(t)
	var root somebody
	var on, busy atomic.Bool
	changes := 0
	env := defaultEnvironment()
	env.admitted = func() {
		if !on.Load() || !busy.CompareAndSwap(false, true) {
			return
		}
		defer busy.Store(false)
		time.Sleep(100 * time.Millisecond)
		root.addRole(fmt.Sprint("r", changes))
		changes++
	}
	m := startWith(t, c, env)
	root = somebody{t, dial(t, m), ""}.enable()
	writer := root
	writer.conn = dial(t, m)
	on.Store(true)
	require.EqualError(t, writer.put("k", "v"), "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old")
	require.Greater(t, changes, 2)
	on.Store(false)
	v, err := root.get("k")
	require.NoError(t, err)
	require.Empty(t, v)
}
