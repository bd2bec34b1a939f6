package service

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/electionpb"
	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
)

const largeSize, largeCalls = 256 << 10, 4

// newLargeRig returns a member with room for largeCalls requests of largeSize bytes.
func newLargeRig(t *testing.T) *forgetful {
	return newForgetfulWith(t, func(c *Config) {
		c.MaxLargeBytes = largeCalls*largeSize + largeSize/2
		c.Peers.TimeToLive = func(ctx context.Context, _ []string, _ int64, _ bool) (*pb.LeaseTimeToLiveResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
	})
}

// requireOneRefused starts largeCalls+1 calls that must wait, and cancels the others when one is refused.
func (f *forgetful) requireOneRefused(method string, request proto.Message) {
	f.t.Helper()
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "token", "any") // so that a watcher waits for a barrier
	answers := make(chan error, largeCalls+1)
	for range largeCalls + 1 {
		calls.Go(func() { answers <- f.conn.Invoke(ctx, method, request, &pb.RangeResponse{}) })
	}
	require.ErrorContains(f.t, <-answers, errs.TooManyRequests.Error())
	require.Empty(f.t, answers)
}

func (f *forgetful) requireNoLargeRequests() {
	f.t.Helper()
	require.Eventually(f.t, func() bool {
		f.replica.Tick()
		l := &f.service.large
		return l.atBarrier.total.Load() == 0 && l.running.total.Load() == 0 && l.unchecked.total.Load() == 0 && l.lasting.total.Load() == 0
	}, 10*time.Second, 100*time.Microsecond)
}

func TestLargeRequests_AreLimitedWithoutAQuorum(t *testing.T) {
	long := []byte(strings.Repeat("x", largeSize))
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: long}}}
	for method, request := range map[string]proto.Message{
		"/etcdserverpb.KV/Range":              &pb.RangeRequest{Key: long},
		"/etcdserverpb.KV/RangeStream":        &pb.RangeRequest{Key: long},
		"/etcdserverpb.KV/Txn":                &pb.TxnRequest{Success: []*pb.RequestOp{get}},
		"/etcdserverpb.Auth/UserGet":          &pb.AuthUserGetRequest{Name: string(long)},
		"/etcdserverpb.Lease/LeaseTimeToLive": padded(&pb.LeaseTimeToLiveRequest{Keys: true}, largeSize),
		"/etcdserverpb.Watch/Watch":           &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: long}}},
		"/v3lockpb.Lock/Lock":                 &lockpb.LockRequest{Name: long, Lease: 1},
		"/v3electionpb.Election/Campaign":     &electionpb.CampaignRequest{Name: []byte("a"), Lease: 1, Value: long},
		"/v3electionpb.Election/Leader":       &electionpb.LeaderRequest{Name: long},
		"/v3electionpb.Election/Observe":      padded(&electionpb.LeaderRequest{Name: []byte("a")}, largeSize),
	} {
		t.Run(method[1:], func(t *testing.T) {
			f := newLargeRig(t)
			f.alone.Store(true)
			f.stalled.Store(true)
			f.requireOneRefused(method, request)
			f.requireNoLargeRequests()
		})
	}
}

// The queue of the barrier keeps a request after its call has ended.
func TestLargeRequests_CountAtTheBarrierAfterTheirCall(t *testing.T) {
	f := newLargeRig(t)
	f.alone.Store(true)
	get := &pb.RangeRequest{Key: make([]byte, largeSize)}
	f.requireOneRefused("/etcdserverpb.KV/Range", get)
	require.Eventually(t, func() bool { return f.service.large.running.total.Load() == 0 }, 10*time.Second, time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	require.ErrorContains(t, f.conn.Invoke(ctx, "/etcdserverpb.KV/Range", get, &pb.RangeResponse{}), errs.TooManyRequests.Error())

	f.alone.Store(false)
	f.requireNoLargeRequests()
	require.NoError(t, f.conn.Invoke(ctx, "/etcdserverpb.KV/Range", get, &pb.RangeResponse{}))
	f.requireNoLargeRequests()
}

func TestLargeRequests_AreLimitedWithoutAWorker(t *testing.T) {
	f := newLargeRig(t)
	busy, release := context.WithCancel(t.Context())
	defer release()
	f.withoutWorkers()
	f.service.workers.wg.Go(func() {
		<-busy.Done()
		f.service.workers.routineWork()
	})
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), Value: make([]byte, largeSize)}}}
	f.requireOneRefused("/etcdserverpb.KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{put}})
	release()
	f.requireNoLargeRequests()
}

// A read counts until its client has received the answer. So a client that reads nothing can fill the sum of reads.
func TestLargeRequests_ReadsDisplaceNoWrites(t *testing.T) {
	f := newLargeRig(t)
	require.True(t, f.service.large.running.admit(f.service.c.MaxLargeBytes, 0))
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), Value: make([]byte, largeSize)}}}
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{put}}, &pb.TxnResponse{}))
}

func TestLargeRequests_DoNotCountAfterAFullQueueRefusedThem(t *testing.T) {
	f := newLargeRig(t)
	w := &f.service.workers
	w.mu.Lock()
	w.mu.others += maxWaitingCalls
	w.mu.Unlock()
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), Value: make([]byte, largeSize)}}}
	err := f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{put}}, &pb.TxnResponse{})
	require.ErrorContains(t, err, errs.TooManyRequests.Error())
	f.requireNoLargeRequests()
}

// Such a transaction is too small to count as a large request, and takes 30 times its size when it is decoded.
func TestTxn_WaitsAtTheBarrierWithoutItsDecodedRequest(t *testing.T) {
	const calls = 500
	r := &pb.TxnRequest{}
	for range 128 {
		get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}
		r.Compare, r.Success, r.Failure = append(r.Compare, &pb.Compare{Key: []byte("k")}), append(r.Success, get), append(r.Failure, get)
	}
	f := newLargeRig(t)
	f.alone.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	before := liveHeap()
	for range calls {
		s, err := f.conn.NewStream(ctx, &grpc.StreamDesc{}, "/etcdserverpb.KV/Txn")
		require.NoError(t, err)
		require.NoError(t, s.SendMsg(r))
	}
	// The answer to this call shows that the member has handled most of the earlier ones.
	require.NoError(t, f.conn.Invoke(ctx, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: make([]byte, largeSize), Serializable: true}, &pb.RangeResponse{}))
	require.Less(t, (liveHeap()-before)/calls, int64(10*r.SizeVT()))
}
