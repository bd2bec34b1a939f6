package grpcproxy

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/client"
)

func (s *watchStream) askProgress() {
	s.t.Helper()
	require.NoError(s.t, s.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}))
}

// slowWatch returns a stream with a small window, and another one with the same token.
func (r *rig) slowWatch(token string) (slow, quick *watchStream) {
	conn, err := grpc.NewClient("passthrough:///"+r.proxy, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
	require.NoError(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	return (&rig{t: r.t, ctx: r.ctx, conn: conn}).watch(token), r.watch(token)
}

// put puts a key, and returns when the proxy has handed out its event, which quick watches.
func (r *rig) put(c *client.Client, quick *watchStream, key string, size int) {
	_, err := c.Put(r.ctx, key, strings.Repeat("x", size))
	require.NoError(r.t, err)
	quick.events(1)
}

// A watcher that begins to lag needs only the events that it has missed, however old its last event is.
func TestWatch_OfAQuietKeyLagsAfterACompaction(t *testing.T) {
	r := newRig(t)
	c := r.client(r.member)
	slow, quick := r.slowWatch("")
	for _, s := range []*watchStream{slow, quick} {
		s.create(watchOf("quiet"))
		s.create(watchOf("busy"))
	}
	for range 5 { // revisions 2 to 6
		r.put(c, quick, "busy", 1)
	}
	_, err := c.Compact(r.ctx, 6)
	require.NoError(t, err)
	r.put(c, quick, "busy", 4*budget)
	r.put(c, quick, "quiet", 1)
	require.Equal(t, "quiet=x@8", slow.events(7)[6])
}

// A watcher does not end with its token. The member refuses a stream to catch up, so the client has to reconnect.
func TestWatch_ThatLagsWithAnEndedTokenIsInterrupted(t *testing.T) {
	r := newRig(t)
	tokens := r.withUsers()
	root := r.client(r.member, func(c *client.Config) { c.Token = tokens["root"] })
	slow, quick := r.slowWatch(tokens["alice"])
	slow.create(watchOf("alice/k"))
	quick.create(watchOf("alice/k"))
	require.NoError(t, r.dial(r.member).Invoke(metadata.AppendToOutgoingContext(r.ctx, "token", tokens["root"]), "/etcdserverpb.Auth/UserChangePassword",
		&pb.AuthUserChangePasswordRequest{Name: "alice", Password: "new"}, &pb.AuthUserChangePasswordResponse{}))
	r.put(root, quick, "alice/k", 4*budget)
	r.put(root, quick, "alice/k", 1)
	for {
		res := &pb.WatchResponse{}
		if err := slow.RecvMsg(res); err != nil {
			require.Equal(t, codes.Unavailable, status.Code(err))
			return
		}
		require.False(t, res.Canceled, res.CancelReason)
	}
}

// The member reports progress up to 6000, compacts at 5000, and restarts.
func TestWatch_ResumesAfterRequestedProgress(t *testing.T) {
	var restarted atomic.Bool
	member := func(s grpc.ServerStream) error {
		for {
			var r pb.WatchRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			create, now := r.GetCreateRequest(), &pb.ResponseHeader{Revision: 6000}
			var answers []*pb.WatchResponse
			switch id := create.GetWatchId(); {
			case r.GetProgressRequest() != nil && restarted.CompareAndSwap(false, true):
				_ = s.SendMsg(&pb.WatchResponse{Header: now, WatchId: refusedID})
				return status.Error(codes.Unavailable, "restart")
			case create == nil:
			case !restarted.Load():
				answers = append(answers, &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 100}, WatchId: id, Created: true})
			case create.StartRevision < 5000:
				answers = append(answers, &pb.WatchResponse{Header: now, WatchId: id, Created: true},
					&pb.WatchResponse{Header: now, WatchId: id, Canceled: true, CompactRevision: 5000})
			default:
				event := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: 6001}}
				answers = append(answers, &pb.WatchResponse{Header: now, WatchId: id, Created: true},
					&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 6001}, WatchId: id, Events: []*mvccpb.Event{event}})
			}
			for _, a := range answers {
				if err := s.SendMsg(a); err != nil {
					return err
				}
			}
		}
	}
	_, s := watchAtFake(t, member)
	s.create(watchOf("k"))
	s.askProgress()
	require.EqualValues(t, 6000, s.next().Header.Revision)
	require.Equal(t, []string{"k=@6001"}, s.events(1))
}

// Progress at the revision of its creation does not show that a watch has delivered its old events.
func TestWatch_EarlyProgressHidesNoCompaction(t *testing.T) {
	member := func(s grpc.ServerStream) error {
		now, id := &pb.ResponseHeader{Revision: 100}, int64(0)
		for {
			var r pb.WatchRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			if create := r.GetCreateRequest(); create != nil {
				id = create.WatchId
				_ = s.SendMsg(&pb.WatchResponse{Header: now, WatchId: id, Created: true})
			} else if r.GetProgressRequest() != nil {
				_ = s.SendMsg(&pb.WatchResponse{Header: now, WatchId: refusedID})
				_ = s.SendMsg(&pb.WatchResponse{Header: now, WatchId: id, Canceled: true, CompactRevision: 50})
			}
		}
	}
	p, s := watchAtFake(t, member)
	p.sawRevision(100)
	s.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 10})
	s.askProgress()
	require.EqualValues(t, refusedID, s.next().WatchId)
	require.EqualValues(t, 50, s.next().CompactRevision)
}

// watchAtFake returns a stream at a proxy before a fake member.
func watchAtFake(t *testing.T, member func(grpc.ServerStream) error) (*Proxy, *watchStream) {
	p, address := startProxy(t, fakeMember(t, member))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r := &rig{t: t, ctx: ctx}
	r.conn = r.dial(address)
	return p, r.watch("")
}

// The clients share a stream to the member, which reports no progress while one of its watches begins in the future.
func TestWatch_InTheFutureDelaysNoProgressOfOthers(t *testing.T) {
	r := newRig(t)
	ctx, cancel := context.WithTimeout(r.ctx, 15*time.Second)
	defer cancel()
	r.ctx = ctx
	other, future := r.watch(""), r.watch("")
	other.create(watchOf("other"))
	future.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 4})
	other.askProgress()
	require.EqualValues(t, 1, other.next().Header.Revision)
	c := r.client(r.member)
	for range 3 {
		_, err := c.Put(r.ctx, "k", "v")
		require.NoError(t, err)
	}
	require.Equal(t, []string{"k=v@4"}, future.events(1))
}

func TestWatch_HalfClosedStreamFailsWithItsLastPermission(t *testing.T) {
	r := newRig(t)
	tokens := r.withUsers()
	open, closed := r.watch(tokens["alice"]), r.watch(tokens["alice"])
	open.create(watchOf("alice/k"))
	closed.create(watchOf("alice/k"))
	require.NoError(t, closed.CloseSend())
	_, err := r.client(r.member, func(c *client.Config) { c.Token = tokens["root"] }).UserRevokeRole(r.ctx, "alice", "alice")
	require.NoError(t, err)

	require.True(t, closed.next().Canceled)
	require.Equal(t, codes.PermissionDenied, status.Code(closed.RecvMsg(&pb.WatchResponse{})))
	require.True(t, open.next().Canceled)
	open.ask(watchOf("alice/k"))
	require.True(t, open.next().Created, "the other stream takes more requests")
}

func TestWatch_HalfClosedStreamFailsWhenAuthIsEnabled(t *testing.T) {
	r := newRig(t)
	closed := r.watch("")
	closed.create(watchOf("k"))
	require.NoError(t, closed.CloseSend())
	r.withUsers()

	require.True(t, closed.next().Canceled)
	require.ErrorContains(t, closed.RecvMsg(&pb.WatchResponse{}), "user name is empty")
}

// The member's answers are one request behind, as on a busy stream.
func TestWatch_LaterProgressRequestsDelayNoEarlierOne(t *testing.T) {
	streams := make(chan grpc.ServerStream, 1)
	p, s := watchAtFake(t, func(s grpc.ServerStream) error {
		streams <- s
		for {
			var r pb.WatchRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			if create := r.GetCreateRequest(); create != nil {
				_ = s.SendMsg(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 1}, WatchId: create.WatchId, Created: true})
			}
		}
	})
	s.create(watchOf("k"))
	for i, key := range []string{"a", "b"} {
		p.sawRevision(int64(100 + i))
		s.askProgress()
		s.create(&pb.WatchCreateRequest{Key: []byte(key), StartRevision: 2}) // its answer shows that the proxy has read the request
	}
	member := <-streams
	for _, revision := range []int64{100, 101} {
		require.NoError(t, member.SendMsg(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision}, WatchId: refusedID}))
	}
	require.EqualValues(t, 100, s.next().Header.Revision)
	require.EqualValues(t, 101, s.next().Header.Revision)
}
