package service

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
)

// A member that is cut off from the others cannot tell whether a token is valid. It must not refuse a watcher then, because
// clients would end the watch.
func TestWatch_AMemberThatCannotCheckATokenEndsTheStream(t *testing.T) {
	f := newForgetful(t)
	for i, r := range []*pb.InternalRaftRequest{
		{AuthUserAdd: &pb.AuthUserAddRequest{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}}},
		{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}},
		{AuthEnable: &pb.AuthEnableRequest{}},
	} {
		r.Header = &pb.RequestHeader{ID: uint64(i + 1)}
		data, err := r.MarshalVT()
		require.NoError(t, err)
		f.append(&raftpb.Entry{Data: data})
	}
	require.Eventually(t, func() bool { return f.service.c.Machine.View().Auth.Enabled }, time.Minute, 100*time.Microsecond)
	f.alone.Store(true)
	require.EqualError(t, f.tickUntil(f.watchWithAToken()), status.Error(errs.Status(errs.Timeout)).Error())
}

// watchWithAToken asks for a watcher. The channel gets the error of the stream, or nil after a response.
func (f *forgetful) watchWithAToken() chan error {
	t := f.t
	ctx := metadata.AppendToOutgoingContext(t.Context(), "token", "abcdefghijklmnop.99")
	stream, err := f.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Watch/Watch")
	require.NoError(t, err)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
	require.NoError(t, stream.SendMsg(&pb.WatchRequest{RequestUnion: create}))
	ended := make(chan error, 1)
	go func() { ended <- stream.RecvMsg(&pb.WatchResponse{}) }()
	return ended
}

// onAnswer is a replica.Caller.
type onAnswer func()

func (do onAnswer) Done(any, error) { do() }

func TestWatch_AMemberWithTooManyReadsEndsTheStream(t *testing.T) {
	f := newForgetful(t)
	held, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	require.NoError(t, f.replica.Read(onAnswer(func() { close(held); <-release })))
	f.replica.Kick()
	<-held // the loop takes no more reads
	var err error
	for err == nil {
		err = f.replica.Read(onAnswer(func() {}))
	}
	require.ErrorIs(t, err, errs.TooManyRequests)
	require.Equal(t, codes.Unavailable, status.Code(<-f.watchWithAToken()))
}

func TestWatch_PauseAfterASlowStep(t *testing.T) {
	const took = 5 * time.Millisecond
	began, steps := time.Now(), 0
	stepAndRest(func() { steps++; time.Sleep(took) }, nil)
	require.GreaterOrEqual(t, time.Since(began), took+longestRest)
	require.Equal(t, 1, steps)
}

func TestWatch_PauseEndsWithTheHub(t *testing.T) {
	stop := make(chan struct{})
	close(stop)
	steps := 0
	for range 10_000 {
		stepAndRest(func() {
			for began := time.Now(); time.Since(began) < shortestRest/restShare; {
				continue // a step with a pause after it
			}
			steps++
		}, stop)
	}
	require.Equal(t, 10_000, steps, "with full pauses this would take too long")
}
