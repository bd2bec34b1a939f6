package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/version"
)

// The backoff between two attempts of a call doubles from firstPause up to lastPause.
const (
	firstPause = 25 * time.Millisecond
	lastPause  = time.Second
	// electionPause caps the backoff while there is no leader, because elections are short.
	electionPause = 100 * time.Millisecond
)

// method is one RPC.
type method struct {
	path  string
	reads bool // the call is idempotent, so it may be retried
	local bool // the member answers without a leader
}

var (
	methodRange             = method{"/etcdserverpb.KV/Range", true, false}
	methodLocalRange        = method{"/etcdserverpb.KV/Range", true, true} // WithSerializable
	methodRangeStream       = method{"/etcdserverpb.KV/RangeStream", true, false}
	methodPut               = method{"/etcdserverpb.KV/Put", false, false}
	methodDeleteRange       = method{"/etcdserverpb.KV/DeleteRange", false, false}
	methodTxn               = method{"/etcdserverpb.KV/Txn", false, false}
	methodReadTxn           = method{"/etcdserverpb.KV/Txn", true, false}
	methodGuardedTxn        = method{"/etcdserverpb.KV/Txn", true, false} // an idempotent transaction
	methodCompact           = method{"/etcdserverpb.KV/Compact", false, false}
	methodMemberList        = method{"/etcdserverpb.Cluster/MemberList", true, false}
	methodMemberAdd         = method{"/etcdserverpb.Cluster/MemberAdd", false, false}
	methodMemberRemove      = method{"/etcdserverpb.Cluster/MemberRemove", false, false}
	methodMemberUpdate      = method{"/etcdserverpb.Cluster/MemberUpdate", false, false}
	methodMemberPromote     = method{"/etcdserverpb.Cluster/MemberPromote", false, false}
	methodAlarmList         = method{"/etcdserverpb.Maintenance/Alarm", true, false}
	methodAlarmDisarm       = method{"/etcdserverpb.Maintenance/Alarm", false, false}
	methodStatus            = method{"/etcdserverpb.Maintenance/Status", true, true}
	methodHashKV            = method{"/etcdserverpb.Maintenance/HashKV", true, true}
	methodDefragment        = method{"/etcdserverpb.Maintenance/Defragment", false, false}
	methodMoveLeader        = method{"/etcdserverpb.Maintenance/MoveLeader", false, false}
	methodDowngrade         = method{"/etcdserverpb.Maintenance/Downgrade", false, false}
	methodDowngradeValidate = method{"/etcdserverpb.Maintenance/Downgrade", true, false}
	methodWatch             = method{"/etcdserverpb.Watch/Watch", true, false}
	methodLeaseGrant        = method{"/etcdserverpb.Lease/LeaseGrant", false, false}
	methodLeaseRevoke       = method{"/etcdserverpb.Lease/LeaseRevoke", false, false}
	methodLeaseKeepAlive    = method{"/etcdserverpb.Lease/LeaseKeepAlive", true, false}
	methodLeaseTimeToLive   = method{"/etcdserverpb.Lease/LeaseTimeToLive", true, false}
	methodLeaseLeases       = method{"/etcdserverpb.Lease/LeaseLeases", true, false}
	methodSnapshot          = method{"/etcdserverpb.Maintenance/Snapshot", true, true}
	methodAuthenticate      = method{"/etcdserverpb.Auth/Authenticate", true, false}

	methodAuthEnable           = method{"/etcdserverpb.Auth/AuthEnable", false, false}
	methodAuthDisable          = method{"/etcdserverpb.Auth/AuthDisable", false, false}
	methodAuthStatus           = method{"/etcdserverpb.Auth/AuthStatus", true, false}
	methodUserAdd              = method{"/etcdserverpb.Auth/UserAdd", false, false}
	methodUserDelete           = method{"/etcdserverpb.Auth/UserDelete", false, false}
	methodUserGet              = method{"/etcdserverpb.Auth/UserGet", true, false}
	methodUserList             = method{"/etcdserverpb.Auth/UserList", true, false}
	methodUserChangePassword   = method{"/etcdserverpb.Auth/UserChangePassword", false, false}
	methodUserGrantRole        = method{"/etcdserverpb.Auth/UserGrantRole", false, false}
	methodUserRevokeRole       = method{"/etcdserverpb.Auth/UserRevokeRole", false, false}
	methodRoleAdd              = method{"/etcdserverpb.Auth/RoleAdd", false, false}
	methodRoleGrantPermission  = method{"/etcdserverpb.Auth/RoleGrantPermission", false, false}
	methodRoleGet              = method{"/etcdserverpb.Auth/RoleGet", true, false}
	methodRoleList             = method{"/etcdserverpb.Auth/RoleList", true, false}
	methodRoleRevokePermission = method{"/etcdserverpb.Auth/RoleRevokePermission", false, false}
	methodRoleDelete           = method{"/etcdserverpb.Auth/RoleDelete", false, false}
)

// requireLeader is the metadata key that WithRequireLeader sets.
const requireLeader = "hasleader"

// WithRequireLeader returns a context for calls that must not wait for a leader. If the member has
// no leader, they fail with errs.NoLeader.
func WithRequireLeader(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, requireLeader, "true")
}

// outgoing adds the API version and the token, if any, to the outgoing metadata of ctx.
func outgoing(ctx context.Context, token string) context.Context {
	if token == "" {
		return metadata.AppendToOutgoingContext(ctx, "client-api-version", version.API)
	}
	return metadata.AppendToOutgoingContext(ctx, "client-api-version", version.API, "token", token)
}

// message constrains a type parameter to *R, which must implement proto.Message.
type message[R any] interface {
	*R
	proto.Message
}

// call makes an RPC on any endpoint. A Leasing client may answer it from its cache instead.
func call[R any, M message[R]](ctx context.Context, c *Client, m method, req proto.Message) (*R, error) {
	if c.leases != nil {
		res, leased, err := c.leases.call(ctx, c, m, req)
		if leased {
			r, _ := res.(M)
			return (*R)(r), err
		}
	}
	return callOn[R, M](ctx, c, c.conn, m, req)
}

// callAt makes an RPC on one endpoint, over a connection of its own.
func callAt[R any, M message[R]](ctx context.Context, c *Client, at string, m method, req proto.Message) (*R, error) {
	endpoints, err := parseEndpoints([]string{at}, c.config.tls())
	if err != nil {
		return nil, err
	}
	conn, release, err := c.connectBriefly(&directory{all: endpoints})
	if err != nil {
		return nil, err
	}
	defer release()
	return callOn[R, M](ctx, c, conn, m, req)
}

// connectBriefly is like connect, but Close closes the connection, too. The caller must call release.
func (c *Client) connectBriefly(d *directory) (conn *grpc.ClientConn, release func(), err error) {
	if conn, err = c.connect(d); err != nil {
		return nil, nil, err
	}
	ended := make(chan struct{})
	if !c.tasks.Go(func() {
		select {
		case <-c.closed:
			conn.Close()
		case <-ended:
		}
	}) {
		conn.Close()
		return nil, nil, ErrClosed
	}
	return conn, func() { close(ended); conn.Close() }, nil
}

func callOn[R any, M message[R]](ctx context.Context, c *Client, conn *grpc.ClientConn, m method, req proto.Message) (*R, error) {
	res := new(R)
	ctx, req = withOwnTurn(ctx), c.enter(req)
	var final error // ends the attempts
	err := c.repeat(ctx, m, func(token string) error {
		seen := c.order.last()
		err := c.invoke(ctx, conn, token, m, req, M(res))
		switch {
		case err == nil:
			err = c.order.check(m, M(res), seen)
		case lags(req, err, seen):
			err = errOlder
		case conn != c.conn && errors.Is(err, errs.NotSupportedForLearner): // no other endpoint can take the call
			final, err = err, nil
		}
		return err
	})
	if err = cmp.Or(err, final); err != nil {
		return nil, err
	}
	c.leave(M(res))
	return res, nil
}

// invoke makes one attempt of a call.
func (c *Client) invoke(ctx context.Context, conn *grpc.ClientConn, token string, m method, req, res proto.Message) error {
	if conn != c.conn { // to a single endpoint
		return translate(ctx, conn.Invoke(outgoing(ctx, token), m.path, req, res))
	}
	a := c.try(ctx, m)
	defer a.cancel()
	return a.end(translate(ctx, conn.Invoke(outgoing(a.ctx, token), m.path, req, res)))
}

// repeat runs attempts, each with the current token, until one succeeds, one has a permanent
// error, or ctx ends. The package documentation has the rules for retries.
func (c *Client) repeat(ctx context.Context, m method, attempt func(token string) error) error {
	pause, logins := firstPause, 0
	reason := "" // the error text of the previous attempt
	for first := time.Now(); ; {
		token, began := c.auth.current(), time.Now()
		err := attempt(token)
		if e := c.logger.Check(zap.DebugLevel, "call"); e != nil {
			e.Write(zap.String("method", m.path), zap.Duration("took", time.Since(began)), zap.Error(err))
		}
		switch {
		case err == nil:
			return nil
		case c.endedByClose(err):
			return ErrClosed
		case m != methodAuthenticate && needsLogin(token, err) && c.auth.renewable() && logins < maxLogins:
			logins++
			if failed := c.logIn(ctx, token); failed != nil {
				return failed
			}
			continue
		case reason != "" && ctx.Err() != nil && errors.Is(err, ctx.Err()):
			return &ended{ctx.Err(), reason}
		case m.reads && ctx.Err() != nil && status.Code(err) == codes.Unavailable: // ctx ended before the retry
			return &ended{ctx.Err(), err.Error()}
		case errors.Is(err, errs.VerifyOnly) && time.Since(first) > c.config.DialTimeout: // no member seems to make tokens
			return err
		case !c.mayRepeat(ctx, m, err):
			return err
		}
		reason = err.Error()
		if errors.Is(err, errs.NoLeader) {
			pause = min(pause, electionPause)
		}
		c.logger.Warn("retrying request", zap.String("method", m.path), zap.Error(err), zap.Duration("pause", pause))
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-c.closed:
			return ErrClosed
		case <-ctx.Done():
			return &ended{ctx.Err(), reason}
		}
		pause = min(2*pause, lastPause)
	}
}

// endedByClose reports whether Close may have caused err. At a removed endpoint, gRPC then reports a lost connection.
func (c *Client) endedByClose(err error) bool {
	return c.isClosed() && status.Code(err) == codes.Unavailable
}

// mayRepeat reports whether a call that failed with err may be sent again. It need not handle a missing
// connection, because gRPC waits for one instead of failing the call.
func (c *Client) mayRepeat(ctx context.Context, m method, err error) bool {
	switch {
	case errors.Is(err, errs.NoLeader):
		return !leaderRequired(ctx)
	case errors.Is(err, errs.ProposalDropped):
		return true
	case errors.Is(err, errs.NotSupportedForLearner), errors.Is(err, errs.VerifyOnly):
		return c.members.count() > 1
	case m == methodAuthenticate && (status.Code(err) == codes.ResourceExhausted || errors.Is(err, errs.TooManyRequests)):
		return ctx.Err() == nil // too many other logins or writes wait at the member
	}
	return m.reads && ctx.Err() == nil && status.Code(err) == codes.Unavailable
}

func leaderRequired(ctx context.Context) bool {
	md, _ := metadata.FromOutgoingContext(ctx)
	return len(md.Get(requireLeader)) > 0
}
