package grpcproxy

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

const compactPath = "/etcdserverpb.KV/Compact"

// pausable is a fake member that answers all unary calls, unless it is paused.
type pausable struct {
	address  string
	paused   atomic.Bool
	calls    atomic.Int64 // without health checks
	refusals atomic.Int64 // the number of next calls that get "no leader"
}

// proxyOfPausables returns a rig when its proxy is connected to n members.
func proxyOfPausables(t *testing.T, n int) (r *rig, members []*pausable) {
	var addresses []string
	for range n {
		m := &pausable{}
		m.address = fakeMember(t, func(s grpc.ServerStream) error {
			if path, _ := grpc.MethodFromServerStream(s); path != healthPath {
				if m.calls.Add(1); m.refusals.Add(-1) >= 0 {
					return status.Error(errs.Status(errs.NoLeader))
				}
			}
			if m.paused.Load() {
				<-t.Context().Done() // an error at the deadline of the call would be an answer
			}
			return s.SendMsg(&etcdserverpb.PutResponse{})
		})
		members, addresses = append(members, m), append(addresses, m.address)
	}
	r = to(t, addresses[0])
	require.NoError(t, r.p.SetEndpoints(addresses))
	for _, m := range members {
		callUntilAt(t, r, m, r.compact)
	}
	return r, members
}

func (r *rig) compact(ctx context.Context) error {
	return r.conn.Invoke(ctx, compactPath, &etcdserverpb.CompactionRequest{}, &etcdserverpb.CompactionResponse{})
}

// callUntilAt repeats a call until the member has got one. A call to a paused member is given up.
func callUntilAt(t testing.TB, r *rig, m *pausable, call func(context.Context) error) {
	t.Helper()
	for before := m.calls.Load(); m.calls.Load() == before; {
		require.NoError(t, r.ctx.Err())
		ctx, cancel := context.WithTimeout(r.ctx, 200*time.Millisecond)
		err := call(ctx)
		cancel()
		require.Contains(t, []codes.Code{codes.OK, codes.DeadlineExceeded}, status.Code(err))
	}
}

// pause pauses a member, and returns when the proxy has noticed that with a call.
func (r *rig) pause(m *pausable, call func(context.Context) error) {
	r.t.Helper()
	m.paused.Store(true)
	callUntilAt(r.t, r, m, call)
	require.Eventually(r.t, func() bool { return r.p.silence.isSilent(m.address) }, 30*time.Second, 10*time.Millisecond)
}

func TestSilence_CallsAvoidASilentMemberUntilItAnswers(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(*rig, context.Context) error{
		"compaction": (*rig).compact,
		"large put": func(r *rig, ctx context.Context) error {
			return r.conn.Invoke(ctx, putPath, &etcdserverpb.PutRequest{Value: make([]byte, 100<<10)}, &etcdserverpb.PutResponse{})
		},
		"stream": func(r *rig, ctx context.Context) error {
			s, err := r.conn.NewStream(ctx, unary, rangeStreamPath)
			if err == nil {
				err = s.SendMsg(&etcdserverpb.RangeRequest{})
			}
			if err == nil {
				err = s.RecvMsg(&etcdserverpb.PutResponse{})
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, members := proxyOfPausables(t, 2)
			m, once := members[1], func(ctx context.Context) error { return call(r, ctx) }
			r.pause(m, once)
			for range 10 {
				require.NoError(t, once(r.ctx))
			}
			m.paused.Store(false)
			callUntilAt(t, r, m, once)
		})
	}
}

// All links may be too slow for the checks.
func TestSilence_SilentMembersGetCallsIfNoOtherIsLeft(t *testing.T) {
	t.Parallel()
	r, members := proxyOfPausables(t, 2)
	for _, m := range members {
		r.pause(m, r.compact)
	}
	for _, m := range members {
		callUntilAt(t, r, m, r.compact)
	}
}

func TestSilence_OtherMembersShareTheCalls(t *testing.T) {
	t.Parallel()
	r, members := proxyOfPausables(t, 3)
	r.pause(members[2], r.compact)
	const calls = 20
	for a, b := int64(0), int64(0); a != calls/2 || b != calls/2; { // on a busy machine a check may time out
		members[0].calls.Store(0)
		members[1].calls.Store(0)
		for range calls {
			require.NoError(t, r.compact(r.ctx))
		}
		a, b = members[0].calls.Load(), members[1].calls.Load()
	}
}

// The other members refuse calls while they elect a leader.
func TestSilence_ARefusedCallAvoidsASilentMember(t *testing.T) {
	t.Parallel()
	r, members := proxyOfPausables(t, 2)
	r.pause(members[1], r.compact)
	members[0].refusals.Store(3)
	require.NoError(t, r.conn.Invoke(r.ctx, leasesPath, &etcdserverpb.LeaseLeasesRequest{}, &etcdserverpb.LeaseLeasesResponse{}))
}

// A member behind a slow link answers its checks late.
func TestSilence_ASlowMemberGetsTheCallsThatAnotherRefuses(t *testing.T) {
	t.Parallel()
	slow := fakeMember(t, func(s grpc.ServerStream) error {
		if path, _ := grpc.MethodFromServerStream(s); path == healthPath {
			time.Sleep(4 * checkTimeout)
		} else {
			time.Sleep(checkAfter + 2*checkTimeout)
		}
		return s.SendMsg(&etcdserverpb.PutResponse{})
	})
	leaderless := fakeMember(t, func(grpc.ServerStream) error { return status.Error(errs.Status(errs.NoLeader)) })
	r := to(t, slow)
	require.NoError(t, r.compact(r.ctx))
	require.NoError(t, r.p.SetEndpoints([]string{slow, leaderless}))
	put := func() error {
		return r.conn.Invoke(r.ctx, putPath, &etcdserverpb.PutRequest{Value: make([]byte, 100<<10)}, &etcdserverpb.PutResponse{})
	}
	for range 3 { // the first check is overdue when the next call begins
		require.NoError(t, put())
	}
}

func TestSilence_ChecksEndWithTheEndpoint(t *testing.T) {
	t.Parallel()
	r, members := proxyOfPausables(t, 2)
	r.pause(members[1], r.compact)
	require.NoError(t, r.p.SetEndpoints([]string{members[0].address}))
	require.Eventually(t, func() bool {
		r.p.silence.mu.Lock()
		defer r.p.silence.mu.Unlock()
		return len(r.p.silence.mu.suspects) == 0
	}, 30*time.Second, 10*time.Millisecond)
}

func TestSuspect_ALateAnswerRaisesTheLimitForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m suspect
		check := func(took time.Duration) (silent bool) {
			m.unanswered = new(atomic.Int64)
			m.unanswered.Add(1)
			began := time.Now()
			require.True(t, m.beginRound(began))
			synctest.Sleep(took)
			silent = m.isSilent()
			m.answered(began)
			require.False(t, m.isSilent())
			return silent
		}
		require.True(t, check(time.Second))
		require.False(t, check(time.Millisecond))
		require.False(t, check(2*time.Second))
		synctest.Sleep(holdTime)
		require.False(t, m.isSuspected())
		require.True(t, check(time.Second))
	})
}
