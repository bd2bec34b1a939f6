package grpcproxy

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// answering answers renewals and requests for watches after a while, and ends a stream with the first watch that is
// canceled.
func answering(after time.Duration, streams *atomic.Int64) func(grpc.ServerStream) error {
	return func(s grpc.ServerStream) error {
		streams.Add(1)
		path, _ := grpc.MethodFromServerStream(s)
		for {
			var renewal etcdserverpb.LeaseKeepAliveRequest
			var request etcdserverpb.WatchRequest
			var answer any
			switch {
			case path == keepAlivePath:
				if err := s.RecvMsg(&renewal); err != nil {
					return err
				}
				answer = &etcdserverpb.LeaseKeepAliveResponse{ID: renewal.ID, TTL: 60}
			default:
				if err := s.RecvMsg(&request); err != nil {
					return err
				}
				if request.GetCancelRequest() != nil {
					return nil
				}
				answer = &etcdserverpb.WatchResponse{Header: &etcdserverpb.ResponseHeader{Revision: 5000}, WatchId: request.GetCreateRequest().GetWatchId(), Created: true}
			}
			select {
			case <-time.After(after):
			case <-s.Context().Done():
				return nil
			}
			if err := s.SendMsg(answer); err != nil {
				return err
			}
		}
	}
}

// to returns a rig with a proxy of a fake member.
func to(t *testing.T, member string) *rig {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	r := &rig{t: t, ctx: ctx}
	r.p, r.proxy = startProxy(t, member)
	r.p.sawRevision(5000)
	r.conn = r.dial(r.proxy)
	return r
}

// A member needs longer to answer than the proxy waits at first. The proxy waits longer at the next attempt, and gets
// the answer.
func TestAnswerLimit_HearsASlowMember(t *testing.T) {
	t.Parallel()
	r := to(t, fakeMember(t, answering(createPatience+500*time.Millisecond, new(atomic.Int64))))
	now, past := r.watch("a"), r.watch("b")
	now.ask(watchOf("k"))
	past.ask(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1})
	renewals, err := r.conn.NewStream(metadata.AppendToOutgoingContext(r.ctx, "token", "c"), bidi, keepAlivePath)
	require.NoError(t, err)
	require.NoError(t, renewals.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: 7}))

	require.True(t, now.next().Created)
	require.True(t, past.next().Created)
	var renewed etcdserverpb.LeaseKeepAliveResponse
	require.NoError(t, renewals.RecvMsg(&renewed))
	require.Equal(t, int64(7), renewed.ID)
}

// After a time without a quorum, the limit is longer than many leases. A slow link must still get its time.
func TestAnswerLimit_ARaisedLimitChecksAllMembersButOne(t *testing.T) {
	t.Parallel()
	p, _ := startProxy(t, fakeMember(t, hangs), func(c *Config) { c.Endpoints = append(c.Endpoints, fakeMember(t, hangs)) })
	l := newAnswerLimit(renewPatience)
	// endedByCheck opens a stream, and reports whether a check ends it within the patience.
	endedByCheck := func(patience time.Duration) bool {
		ctx, cancel := context.WithCancelCause(t.Context())
		defer l.begin(func() {}).Stop()
		defer cancel(nil)
		await(ctx, p.conn)
		_, err := l.open(ctx, p, keepAlivePath)
		require.NoError(t, err)
		l.check(ctx, p, cancel)
		select {
		case <-ctx.Done():
			require.ErrorIs(t, context.Cause(ctx), errHangs)
			return true
		case <-time.After(patience):
			return false
		}
	}
	require.False(t, endedByCheck(2*(checkAfter+checkTimeout)), "the limit is not raised")
	l.exceeded()
	require.True(t, endedByCheck(time.Minute))
	l.skip()
	require.False(t, endedByCheck(2*(checkAfter+checkTimeout)), "the last member")
	l.avoid()
	require.True(t, endedByCheck(time.Minute), "a member without a leader has answered, so the links are not slow")
}

// A stream to a member without watches stays open.
func TestAnswerLimit_IsForAnswersOnly(t *testing.T) {
	t.Parallel()
	var streams atomic.Int64
	r := to(t, fakeMember(t, answering(0, &streams)))
	s := r.watch("")
	id := s.create(watchOf("k")).WatchId
	before := streams.Load() // more than one if the answer was late
	require.NoError(t, s.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CancelRequest{CancelRequest: &etcdserverpb.WatchCancelRequest{WatchId: id}}}))
	require.True(t, s.next().Canceled)
	require.Eventually(t, func() bool { return streams.Load() == before+1 }, time.Minute, time.Millisecond, "the first one has ended")
	time.Sleep(createPatience + 500*time.Millisecond)
	require.Equal(t, before+1, streams.Load())
}

// The member of a watch hangs: its connections stay open, and nothing arrives. The proxy notices that without a new
// watch.
func TestCommand_OldWatchesLeaveAMemberThatHangs(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	network := newCable(t, r.member)
	proxy := runCommand(t, "--endpoints", network.Addr().String(), "--dial-keepalive-timeout", "1s")
	events := r.client(proxy).Watch(r.ctx, "k", client.WithCreatedNotify())
	require.True(t, (<-events).Created)
	network.hang()
	_, err := r.client(r.member).Put(r.ctx, "k", "v")
	require.NoError(t, err)
	select {
	case res := <-events:
		require.NoError(t, res.Err())
		require.Equal(t, "v", string(res.Events[0].Kv.Value))
	case <-time.After(time.Minute):
		require.Fail(t, "no event has come")
	}
}

// A member renews the leases of a stream together, and may have to wait for one of them. The client of another lease
// gets its answer all the same.
func TestKeepAlive_ALeaseThatWaitsHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	const waits, other = 1, 2
	r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
		all := make(chan int64, 10)
		go func() {
			defer close(all)
			var request etcdserverpb.LeaseKeepAliveRequest
			for s.RecvMsg(&request) == nil {
				all <- request.ID
			}
		}()
		for id := range all {
			time.Sleep(20 * time.Millisecond)
			for range len(all) {
				id = min(id, <-all) // the lease that waits is the lowest
			}
			if id == waits {
				<-s.Context().Done()
				return nil
			}
			if err := s.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: id, TTL: 60}); err != nil {
				return err
			}
		}
		return nil
	}))
	var answers []grpc.ClientStream
	for _, id := range []int64{waits, other} {
		s, err := r.conn.NewStream(r.ctx, bidi, keepAlivePath)
		require.NoError(t, err)
		require.NoError(t, s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: id}))
		answers = append(answers, s)
	}
	var renewed etcdserverpb.LeaseKeepAliveResponse
	require.NoError(t, answers[1].RecvMsg(&renewed))
	require.Equal(t, int64(other), renewed.ID)
}

// The member fails the shared stream, and is slow on the others.
func TestKeepAlive_RetriesTheLeasesOfAStreamTogether(t *testing.T) {
	t.Parallel()
	var open, most atomic.Int64
	r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
		var request etcdserverpb.LeaseKeepAliveRequest
		if err := s.RecvMsg(&request); err != nil {
			return err
		}
		if n := open.Add(1); n > most.Load() {
			most.Store(n)
		}
		time.Sleep(200 * time.Millisecond)
		open.Add(-1)
		return s.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: request.ID, TTL: 60}) // and the stream ends
	}))
	s, err := r.conn.NewStream(r.ctx, bidi, keepAlivePath)
	require.NoError(t, err)
	const leases = 20
	for id := range int64(leases) {
		require.NoError(t, s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: id + 1}))
	}
	answered := map[int64]bool{}
	for range leases {
		answered[nextRenewal(t, s).ID] = true
	}
	require.Len(t, answered, leases)
	require.NoError(t, r.p.retriers.Acquire(r.ctx, mostAlone), "the retries have released their slots")
	require.Greater(t, most.Load(), int64(1))
}

// A member skips a range that has timed out while it waited. For that it needs the deadline of the proxy's client.
func TestRelay_ForwardsTheDeadlineOfReads(t *testing.T) {
	var forwarded atomic.Pointer[time.Time]
	r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
		if path, _ := grpc.MethodFromServerStream(s); !quick[path] || s.RecvMsg(&etcdserverpb.StatusRequest{}) != nil {
			return hangs(s)
		}
		// Only the connections of ask send a user agent.
		if len(metadata.ValueFromIncomingContext(s.Context(), "user-agent")) == 0 && len(metadata.ValueFromIncomingContext(s.Context(), "token")) > 0 {
			deadline, _ := s.Context().Deadline()
			forwarded.Store(&deadline)
		}
		return s.SendMsg(&etcdserverpb.RangeResponse{})
	}))
	deadlineOf := func(path string, request any) time.Time {
		for forwarded.Store(nil); forwarded.Load() == nil; {
			require.NoError(t, r.conn.Invoke(metadata.AppendToOutgoingContext(r.ctx, "token", "t"), path, request, &etcdserverpb.RangeResponse{}))
		}
		return *forwarded.Load()
	}
	deadline, _ := r.ctx.Deadline()
	get := &etcdserverpb.RangeRequest{Key: []byte("k")}
	require.WithinDuration(t, deadline, deadlineOf(rangePath, get), 20*time.Second)
	txn := &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{{Key: get.Key}},
		Success: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: get}}},
	}
	require.WithinDuration(t, deadline, deadlineOf(txnPath, txn), 20*time.Second)
	txn.Failure = []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: get.Key}}}}
	require.Zero(t, deadlineOf(txnPath, txn))
}

// No timer of the limit runs here, so only a check can end the streams.
func TestKeepAlive_ARaisedLimitLeavesAMemberThatHangs(t *testing.T) {
	t.Parallel()
	p, _ := startProxy(t, fakeMember(t, hangs), func(c *Config) { c.Endpoints = append(c.Endpoints, fakeMember(t, hangs)) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	raised := newAnswerLimit(renewPatience)
	raised.exceeded()
	r := &renewer{p: p, ctx: ctx, out: newSender()}
	r.mu.renewal = raised
	require.ErrorIs(t, r.renew(), errHangs, "the shared stream")

	attempt, end := context.WithCancelCause(ctx)
	defer end(nil)
	_, err := r.renewAt(attempt, end, 1, &raised)
	require.Error(t, err)
	require.ErrorIs(t, context.Cause(attempt), errHangs, "the stream of one lease")
}
