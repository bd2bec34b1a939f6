package grpcproxy

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
)

// refusing answers each call as a member without a leader does. It counts the calls.
func refusing(calls *atomic.Int64) func(grpc.ServerStream) error {
	return func(grpc.ServerStream) error {
		calls.Add(1)
		return status.Error(errs.Status(errs.NoLeader))
	}
}

// ledCall makes a call that requires a leader.
type ledCall func(ctx context.Context, conn *grpc.ClientConn) error

func ledUnary(path string, request any) ledCall {
	return func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(requireLeader(ctx), path, request, new(pb.ResponseHeader))
	}
}

// ledStream returns a call that waits for the first response of a stream.
func ledStream(path string, request, response any) ledCall {
	return func(ctx context.Context, conn *grpc.ClientConn) error {
		ctx, cancel := context.WithCancel(requireLeader(ctx))
		defer cancel()
		s, err := conn.NewStream(ctx, bidi, path)
		if err != nil {
			return err
		}
		_ = s.SendMsg(request) // RecvMsg returns the stream's error
		return s.RecvMsg(response)
	}
}

// ledStreams has a call for each way in which the proxy opens streams.
func ledStreams() map[string]ledCall {
	watch := func(start int64) ledCall {
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: start}}
		return ledStream(watchPath, &pb.WatchRequest{RequestUnion: create}, &pb.WatchResponse{})
	}
	return map[string]ledCall{
		"watch":           watch(0),
		"watch from past": watch(1),
		"renewal":         ledStream(keepAlivePath, &pb.LeaseKeepAliveRequest{ID: 7}, &pb.LeaseKeepAliveResponse{}),
	}
}

// ledCalls adds the ways of unary calls.
func ledCalls() map[string]ledCall {
	all := ledStreams()
	all["put"] = ledUnary(putPath, &pb.PutRequest{Key: []byte("k")})
	all["large put"] = ledUnary(putPath, &pb.PutRequest{Key: []byte("k"), Value: []byte(strings.Repeat("v", 100<<10))})
	all["get"] = ledUnary(rangePath, &pb.RangeRequest{Key: []byte("k")})
	all["serializable get"] = ledUnary(rangePath, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	return all
}

// between returns a rig with a proxy for these members. It blocks until the proxy can open a stream to each of them.
func between(t *testing.T, members ...string) *rig {
	r := to(t, members[0])
	require.NoError(t, r.p.SetEndpoints(members))
	for _, want := range members {
		for r.reach(func(member string) bool { return member == want }) != want {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return r
}

// reach opens and cancels a stream of the proxy, and returns the address of its member.
func (r *rig) reach(preferred func(member string) bool) string {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	_, member, err := r.p.openPreferring(ctx, unary, healthPath, preferred, grpc.WaitForReady(true))
	require.NoError(r.t, err)
	return member
}

func TestRequireLeader_GoesOnAtAMemberThatHasOne(t *testing.T) {
	t.Parallel()
	healthy := startMember(t)
	for name, call := range ledCalls() {
		t.Run(name, func(t *testing.T) {
			var refusals atomic.Int64
			r := between(t, healthy, fakeMember(t, refusing(&refusals)))
			_, err := r.client(r.proxy).Put(r.ctx, "k", "") // waits for a connection
			require.NoError(t, err)
			for refusals.Store(0); refusals.Load() < 3; { // the members take turns
				require.NoError(t, call(r.ctx, r.conn))
			}
		})
	}
}

func TestRequireLeader_ListsLeasesAtAMemberThatHasOne(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int64
	r := between(t, startMember(t), fakeMember(t, refusing(&refusals)))
	list := ledUnary(leasesPath, &pb.LeaseLeasesRequest{})
	for refusals.Store(0); refusals.Load() < 3; { // the members take turns
		require.NoError(t, list(r.ctx, r.conn))
	}
}

// Other calls advance the balancer too. A repeated call must still reach the next member.
func TestRequireLeader_ConcurrentCallsReachTheNextMember(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int64
	r := between(t, startMember(t), fakeMember(t, refusing(&refusals)))
	get := ledCalls()["get"]
	require.Eventually(t, func() bool { return get(r.ctx, r.conn) == nil && refusals.Load() > 2 }, time.Minute, time.Millisecond)
	var callers sync.WaitGroup
	for range 64 {
		callers.Go(func() {
			for range 20 {
				assert.NoError(t, get(r.ctx, r.conn))
			}
		})
	}
	callers.Wait()
}

// Between two attempts of a large call, another call takes the turn of the member with a leader.
func TestRequireLeader_LargeCallsReachTheNextMember(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int64
	var proxy atomic.Pointer[grpc.ClientConn]
	leaderless := fakeMember(t, func(s grpc.ServerStream) error {
		if path, _ := grpc.MethodFromServerStream(s); path == putPath {
			refusals.Add(1)
			_ = proxy.Load().Invoke(s.Context(), "/etcdserverpb.Maintenance/Status", &pb.StatusRequest{}, &pb.StatusResponse{})
		}
		return status.Error(errs.Status(errs.NoLeader))
	})
	r := between(t, startMember(t), leaderless)
	proxy.Store(r.conn)
	put := ledUnary(putPath, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})
	for refusals.Load() < 3 {
		require.NoError(t, put(r.ctx, r.conn))
	}
}

func TestOpenPreferring_ReachesItsMemberBetweenOtherCalls(t *testing.T) {
	t.Parallel()
	a, b := fakeMember(t, hangs), fakeMember(t, hangs)
	r := between(t, a, b)
	for range 2 {
		require.Equal(t, b, r.reach(func(member string) bool {
			if member != b {
				r.reach(func(string) bool { return true }) // takes the turn of b
			}
			return member == b
		}))
	}
}

// Two of five members have no leader. After each refusal, other calls advance the balancer to the other one of the two.
func TestRequireLeader_StreamsLeaveAMinority(t *testing.T) {
	t.Parallel()
	for name, call := range ledStreams() {
		t.Run(name, func(t *testing.T) {
			var r *rig
			var refusals atomic.Int64
			members, started := make([]string, 5), make(chan struct{})
			for i := range members {
				members[i] = fakeMember(t, func(s grpc.ServerStream) error {
					if path, _ := grpc.MethodFromServerStream(s); path == healthPath {
						return nil
					}
					<-started
					order := slices.Sorted(slices.Values(members))
					before, leaderless := map[string]string{order[1]: order[2], order[3]: order[0]}[members[i]]
					if !leaderless {
						return answering(0, new(atomic.Int64))(s)
					}
					if err := s.RecvMsg(new(pb.AuthStatusRequest)); err != nil {
						return err
					}
					refusals.Add(1)
					r.reach(func(member string) bool { return member == before })
					return status.Error(errs.Status(errs.NoLeader))
				})
			}
			r = between(t, members...)
			close(started)
			for i := 0; refusals.Load() < 5; i++ { // each token has its own streams to members
				require.NoError(t, call(metadata.AppendToOutgoingContext(r.ctx, "token", strconv.Itoa(i)), r.conn))
			}
		})
	}
}

func TestRequireLeader_WatchesPassAMemberThatStops(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int64
	stopping := fakeMember(t, func(grpc.ServerStream) error { return status.Error(errs.Status(errs.Stopped)) })
	r := between(t, startMember(t), fakeMember(t, refusing(&refusals)), stopping)
	for refusals.Load() < 10 {
		require.NoError(t, ledStreams()["watch from past"](r.ctx, r.conn))
	}
}

func TestRequireLeader_FailsIfNoMemberHasOne(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int64
	a, b := fakeMember(t, refusing(&refusals)), fakeMember(t, refusing(&refusals))
	for name, call := range ledCalls() {
		r := between(t, a, b)
		require.ErrorContains(t, call(r.ctx, r.conn), errs.NoLeader.Error(), name)
	}
}

// The member has no leader because the other one has failed, and the proxy still has a connection to that one.
func TestRequireLeader_FailsIfTheOtherMemberIsSilent(t *testing.T) {
	t.Parallel()
	for name, call := range ledStreams() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var refusals atomic.Int64
			r := between(t, fakeMember(t, refusing(&refusals)), fakeMember(t, hangs))
			require.ErrorContains(t, call(r.ctx, r.conn), errs.NoLeader.Error())
		})
	}
}
