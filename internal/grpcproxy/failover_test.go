package grpcproxy

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/test/member"
)

func TestFailover_LeavesASilentMember(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var held atomic.Int64
	silent := fakeMember(t, func(s grpc.ServerStream) error {
		held.Add(1)
		return hangs(s)
	})
	p, address := startProxy(t, r.member, func(c *Config) { c.Endpoints = append(c.Endpoints, silent) })
	c := r.client(address)
	logIn := func(t *testing.T, ctx context.Context) {
		_, err := c.Authenticate(ctx, "user", "password")
		require.ErrorIs(t, err, errs.AuthNotEnabled)
	}
	for name, call := range map[string]func(*testing.T, context.Context){
		"login":               logIn,
		"login with a leader": func(t *testing.T, ctx context.Context) { logIn(t, client.WithRequireLeader(ctx)) },
		"health":              func(t *testing.T, ctx context.Context) { require.NoError(t, p.readable(ctx)) },
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(r.ctx, 30*time.Second)
			defer cancel()
			for held.Store(0); held.Load() == 0; {
				call(t, ctx)
			}
		})
	}
}

// A login may wait long for the hash of its password. Another attempt would add to that load.
func TestFailover_KeepsASlowLoginAtItsMember(t *testing.T) {
	t.Parallel()
	var logins atomic.Int64
	slow := func(s grpc.ServerStream) error {
		if path, _ := grpc.MethodFromServerStream(s); path != authenticatePath {
			return nil
		}
		logins.Add(1)
		time.Sleep(2 * time.Second)
		return s.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
	}
	a, b := fakeMember(t, slow), fakeMember(t, slow)
	r := to(t, a)
	require.NoError(t, r.p.SetEndpoints([]string{a, b}))
	for logins.Load() != 1 { // on a busy machine a check may time out
		logins.Store(0)
		var res etcdserverpb.AuthenticateResponse
		require.NoError(t, r.conn.Invoke(r.ctx, authenticatePath, &etcdserverpb.AuthenticateRequest{}, &res))
		require.Equal(t, "t", res.Token)
	}
}

// The only reachable member is so busy that its checks time out.
func TestFailover_EndsAtABusyMember(t *testing.T) {
	t.Parallel()
	busy := fakeMember(t, func(s grpc.ServerStream) error {
		select {
		case <-time.After(2 * (checkAfter + checkTimeout)):
		case <-s.Context().Done():
		}
		return s.SendMsg(&etcdserverpb.AuthenticateResponse{})
	})
	r := to(t, busy)
	require.NoError(t, r.p.SetEndpoints([]string{busy, member.FreeAddress(t), member.FreeAddress(t)}))
	ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
	defer cancel()
	require.NoError(t, r.conn.Invoke(ctx, authenticatePath, &etcdserverpb.AuthenticateRequest{}, &etcdserverpb.AuthenticateResponse{}))
}

func TestFailover_RepeatsOnceAfterALostConnection(t *testing.T) {
	for text, want := range map[string]int64{"the connection is draining": 2, errs.Timeout.Error(): 1} {
		var logins atomic.Int64
		r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
			if path, _ := grpc.MethodFromServerStream(s); path == authenticatePath {
				logins.Add(1)
			}
			return status.Error(codes.Unavailable, text)
		}))
		require.ErrorContains(t, r.conn.Invoke(r.ctx, authenticatePath, &etcdserverpb.AuthenticateRequest{}, &etcdserverpb.AuthenticateResponse{}), text)
		require.Equal(t, want, logins.Load(), text)
	}
}

func TestFailover_FindsAMemberThatMakesTokens(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int64
	verifies := func(s grpc.ServerStream) error {
		if path, _ := grpc.MethodFromServerStream(s); path == authenticatePath && s.RecvMsg(&etcdserverpb.AuthenticateRequest{}) == nil {
			refusals.Add(1)
		}
		return status.Error(errs.Status(errs.VerifyOnly))
	}
	a, b := fakeMember(t, verifies), fakeMember(t, verifies)
	signer := fakeMember(t, func(s grpc.ServerStream) error { return s.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"}) })
	logIn := func(r *rig) error {
		return r.conn.Invoke(r.ctx, authenticatePath, &etcdserverpb.AuthenticateRequest{}, &etcdserverpb.AuthenticateResponse{})
	}
	r := to(t, signer)
	require.NoError(t, logIn(r))
	require.NoError(t, r.p.SetEndpoints([]string{a, b, signer}))
	for refusals.Load() < 20 {
		require.NoError(t, logIn(r))
	}

	r = to(t, a)
	require.NoError(t, r.p.SetEndpoints([]string{a, b, member.FreeAddress(t)}))
	refusals.Store(0)
	require.ErrorContains(t, logIn(r), errs.VerifyOnly.Error())
	require.LessOrEqual(t, refusals.Load(), int64(3))
}

// gRPC keeps the requests of calls that have timed out until the socket takes them, or the connection ends.
func TestFailover_EndsAConnectionThatKeepsManyRequests(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	member.Deaf(t, l)
	r := to(t, l.Addr().String())
	request := make(raw, 1<<20)
	waiting := make(chan error, 1)
	go func() {
		_, err := r.p.invokeOnce(r.ctx, txnPath, request)
		waiting <- err
	}()
	for calls := 0; len(waiting) == 0; calls++ {
		require.Less(t, calls, 1000)
		ctx, cancel := context.WithTimeout(r.ctx, 20*time.Millisecond)
		_, _ = r.p.invokeOnce(ctx, txnPath, request) // it times out, or ends with the connection
		cancel()
	}
	require.Equal(t, codes.Unavailable, status.Code(<-waiting))
}
