package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// Each call sends the right request. Only reads are repeated if the connection is lost after the
// server has received the request.
func TestCallsAboutUsers(t *testing.T) {
	perm := &Permission{PermType: PermReadWrite, Key: []byte("a"), RangeEnd: []byte("b")}
	for _, tc := range []struct {
		method  string
		again   bool
		request proto.Message // as it must come
		blank   proto.Message
		call    func(context.Context, *Client) (any, error)
	}{
		{"AuthEnable", false, &etcdserverpb.AuthEnableRequest{}, &etcdserverpb.AuthEnableRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.AuthEnable(ctx) }},
		{"AuthDisable", false, &etcdserverpb.AuthDisableRequest{}, &etcdserverpb.AuthDisableRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.AuthDisable(ctx) }},
		{"AuthStatus", true, &etcdserverpb.AuthStatusRequest{}, &etcdserverpb.AuthStatusRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.AuthStatus(ctx) }},
		{"Authenticate", true, &etcdserverpb.AuthenticateRequest{Name: "u", Password: "p"}, &etcdserverpb.AuthenticateRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.Authenticate(ctx, "u", "p") }},
		{"UserAdd", false, &etcdserverpb.AuthUserAddRequest{Name: "u", Password: "p"}, &etcdserverpb.AuthUserAddRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.UserAdd(ctx, "u", "p") }},
		{"UserAdd", false, &etcdserverpb.AuthUserAddRequest{Name: "u", Options: &UserAddOptions{NoPassword: true}}, &etcdserverpb.AuthUserAddRequest{},
			func(ctx context.Context, c *Client) (any, error) {
				return c.UserAddWithOptions(ctx, "u", "", &UserAddOptions{NoPassword: true})
			}},
		{"UserDelete", false, &etcdserverpb.AuthUserDeleteRequest{Name: "u"}, &etcdserverpb.AuthUserDeleteRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.UserDelete(ctx, "u") }},
		{"UserGet", true, &etcdserverpb.AuthUserGetRequest{Name: "u"}, &etcdserverpb.AuthUserGetRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.UserGet(ctx, "u") }},
		{"UserList", true, &etcdserverpb.AuthUserListRequest{}, &etcdserverpb.AuthUserListRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.UserList(ctx) }},
		{"UserChangePassword", false, &etcdserverpb.AuthUserChangePasswordRequest{Name: "u", Password: "p"}, &etcdserverpb.AuthUserChangePasswordRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.UserChangePassword(ctx, "u", "p") }},
		{"UserGrantRole", false, &etcdserverpb.AuthUserGrantRoleRequest{User: "u", Role: "r"}, &etcdserverpb.AuthUserGrantRoleRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.UserGrantRole(ctx, "u", "r") }},
		{"UserRevokeRole", false, &etcdserverpb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"}, &etcdserverpb.AuthUserRevokeRoleRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.UserRevokeRole(ctx, "u", "r") }},
		{"RoleAdd", false, &etcdserverpb.AuthRoleAddRequest{Name: "r"}, &etcdserverpb.AuthRoleAddRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.RoleAdd(ctx, "r") }},
		{"RoleGrantPermission", false, &etcdserverpb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm}, &etcdserverpb.AuthRoleGrantPermissionRequest{},
			func(ctx context.Context, c *Client) (any, error) {
				return c.RoleGrantPermission(ctx, "r", "a", "b", PermReadWrite)
			}},
		{"RoleGet", true, &etcdserverpb.AuthRoleGetRequest{Role: "r"}, &etcdserverpb.AuthRoleGetRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.RoleGet(ctx, "r") }},
		{"RoleList", true, &etcdserverpb.AuthRoleListRequest{}, &etcdserverpb.AuthRoleListRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.RoleList(ctx) }},
		{"RoleRevokePermission", false, &etcdserverpb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("a"), RangeEnd: []byte("b")}, &etcdserverpb.AuthRoleRevokePermissionRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.RoleRevokePermission(ctx, "r", "a", "b") }},
		{"RoleDelete", false, &etcdserverpb.AuthRoleDeleteRequest{Role: "r"}, &etcdserverpb.AuthRoleDeleteRequest{},
			func(ctx context.Context, c *Client) (any, error) { return c.RoleDelete(ctx, "r") }},
	} {
		t.Run(tc.method, func(t *testing.T) {
			path := "/etcdserverpb.Auth/" + tc.method
			f := startFake(t, func(c *received) error {
				if c.method != path {
					return answer(codes.Internal, "another call: "+c.method)
				}
				got := proto.Clone(tc.blank)
				c.request(got)
				if !proto.Equal(tc.request, got) {
					return answer(codes.Internal, fmt.Sprintf("the request is %v", got))
				}
				if c.nth == 1 {
					return c.cutOff()
				}
				// All answers have their header in the same place.
				return c.stream.SendMsg(&etcdserverpb.AuthEnableResponse{Header: &ResponseHeader{Revision: 7}})
			})
			c := connectTo(t, Config{Endpoints: []string{f.address}})
			res, err := tc.call(within(t, 2*time.Minute), c)
			if !tc.again {
				require.Error(t, err, "whether it was made is not known")
				require.Equal(t, 1, f.count(method{path: path}))
				res, err = tc.call(within(t, 2*time.Minute), c)
			}
			require.NoError(t, err)
			require.Equal(t, int64(7), res.(interface{ GetHeader() *ResponseHeader }).GetHeader().Revision)
		})
	}
}

// watching returns a server for watches of a user. It answers the first watches by calling end,
// as many as times, and later ones with an event.
func watching(t *testing.T, times int64, end func(c *received, id int64) error) (*fake, *atomic.Int64) {
	var ended atomic.Int64
	return startFake(t, func(c *received) error {
		if c.method == methodAuthenticate.path {
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: fmt.Sprint("token ", c.nth)})
		}
		req := &etcdserverpb.WatchRequest{}
		c.request(req)
		n := ended.Add(1)
		if n <= times {
			return end(c, 0)
		}
		from := max(req.GetCreateRequest().StartRevision, 1)
		for _, res := range []*etcdserverpb.WatchResponse{
			{Header: &ResponseHeader{Revision: from}, Created: true},
			{Header: &ResponseHeader{Revision: from}, Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte(c.token()), ModRevision: from}}}},
		} {
			if err := c.stream.SendMsg(res); err != nil {
				return err
			}
		}
		<-c.ctx.Done()
		return nil
	}), &ended
}

// An expired token does not end a watch, in whatever form the server refuses it.
func TestAWatchWithATokenThatIsRefused(t *testing.T) {
	for name, end := range map[string]func(c *received, id int64) error{
		"the stream":                          func(*received, int64) error { return answer(codes.Unauthenticated, "etcdserver: invalid auth token") },
		"the stream, behind upstream's proxy": func(*received, int64) error { return answer(codes.Unknown, "etcdserver: invalid auth token") },
		"a reason": func(c *received, id int64) error {
			err := c.stream.SendMsg(&etcdserverpb.WatchResponse{WatchId: -1, Created: true, Canceled: true, CancelReason: "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"})
			<-c.ctx.Done()
			return err
		},
		"a bare reason": func(c *received, id int64) error {
			err := c.stream.SendMsg(&etcdserverpb.WatchResponse{WatchId: -1, Created: true, Canceled: true, CancelReason: "etcdserver: user name is empty"})
			<-c.ctx.Done()
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, _ := watching(t, 2, end)
			c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
			ctx, cancel := context.WithCancel(within(t, 2*time.Minute))
			defer cancel()
			res := <-c.Watch(ctx, "k", WithRev(9))
			require.NoError(t, res.Err())
			require.Equal(t, int64(9), res.Events[0].Kv.ModRevision)
			require.Equal(t, "token 3", string(res.Events[0].Kv.Key))
		})
	}
}

// A watch ends with an error of package errs if new logins do not help.
func TestWatch_EndsIfLoginsDoNotHelp(t *testing.T) {
	for _, tc := range []struct {
		reason string
		want   *errs.Error
		most   int64 // watches that are tried
	}{
		{"rpc error: code = PermissionDenied desc = etcdserver: permission denied", errs.PermissionDenied, 1},
		{"etcdserver: permission denied", errs.PermissionDenied, 1},
		{"rpc error: code = Unauthenticated desc = etcdserver: invalid auth token", errs.InvalidAuthToken, 1 + maxLogins},
		{"rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old", errs.AuthOldRevision, 1 + maxLogins},
	} {
		f, ended := watching(t, 1<<30, func(c *received, _ int64) error {
			err := c.stream.SendMsg(&etcdserverpb.WatchResponse{WatchId: -1, Created: true, Canceled: true, CancelReason: tc.reason})
			<-c.ctx.Done()
			return err
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
		var last WatchResponse
		for res := range c.Watch(within(t, 2*time.Minute), "k") {
			last = res
		}
		require.True(t, last.Canceled)
		require.ErrorIs(t, last.Err(), tc.want)
		require.Equal(t, tc.reason, last.CancelReason)
		require.Equal(t, tc.most, ended.Load())
	}
	require.Equal(t, "rpc error: code = Unknown", reasonError("rpc error: code = Unknown").Error())
}

func TestWatch_SurvivesTheRefusalOfAnotherOne(t *testing.T) {
	for name, tc := range map[string]struct {
		config Config
		want   error
	}{
		"a changed password": {Config{Username: "u", Password: "p"}, errs.AuthFailed},
		"an expired token":   {Config{Token: "t"}, errs.InvalidAuthToken},
	} {
		t.Run(name, func(t *testing.T) {
			f := startFake(t, func(c *received) error {
				switch {
				case c.method == methodAuthenticate.path && c.nth == 1:
					return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
				case c.method == methodAuthenticate.path:
					return answer(errs.AuthFailed.Code(), errs.AuthFailed.Error())
				case c.nth > 1:
					return answer(errs.InvalidAuthToken.Code(), errs.InvalidAuthToken.Error())
				}
				c.request(&etcdserverpb.WatchRequest{})
				must(c.stream.SendMsg(&etcdserverpb.WatchResponse{Created: true}))
				c.request(&etcdserverpb.WatchRequest{})
				must(c.stream.SendMsg(&etcdserverpb.WatchResponse{WatchId: -1, Created: true, Canceled: true, CancelReason: errs.InvalidAuthToken.Error()}))
				must(c.stream.SendMsg(&etcdserverpb.WatchResponse{Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{ModRevision: 7}}}}))
				<-c.ctx.Done()
				return nil
			})
			tc.config.Endpoints = []string{f.address}
			c := connectTo(t, tc.config)
			open := c.Watch(within(t, time.Minute), "a", WithCreatedNotify())
			require.True(t, (<-open).Created)
			c.auth.set("newer") // as after the login of another call
			refused := <-c.Watch(within(t, time.Minute), "b")
			require.ErrorIs(t, refused.Err(), tc.want)
			res := <-open
			require.NoError(t, res.Err())
			require.Len(t, res.Events, 1)
		})
	}
}

func TestWatch_LogsWhyItWaitsForAMember(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	c := connectTo(t, Config{Endpoints: []string{nowhere()}, DialTimeout: 50 * time.Millisecond, Logger: zap.New(core)})
	c.Watch(within(t, time.Minute), "k")
	require.Eventually(t, func() bool { return logs.FilterMessage("waiting for a member to answer").Len() == 1 }, time.Minute, time.Millisecond)
}

// A member refuses logins while too many others wait, for example after new keys for tokens. The
// login is repeated, and the watch goes on.
func TestLogin_IsRepeatedWhileTheMemberIsBusy(t *testing.T) {
	f := startFake(t, func(c *received) error {
		switch {
		case c.method == methodAuthenticate.path && c.nth == 2:
			return answer(codes.ResourceExhausted, "etcdserver: too many passwords are being checked")
		case c.method == methodAuthenticate.path && c.nth == 3:
			return answer(errs.Status(errs.TooManyRequests))
		case c.method == methodAuthenticate.path:
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: fmt.Sprint(c.nth)})
		case c.nth == 1:
			return answer(codes.Unauthenticated, "etcdserver: invalid auth token")
		}
		c.request(&etcdserverpb.WatchRequest{})
		err := c.stream.SendMsg(&etcdserverpb.WatchResponse{Header: &ResponseHeader{Revision: 1}, Created: true})
		<-c.ctx.Done()
		return err
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
	res := <-c.Watch(within(t, 2*time.Minute), "k", WithCreatedNotify())
	require.NoError(t, res.Err())
	require.True(t, res.Created)
	require.Equal(t, 4, f.count(methodAuthenticate))
}

// The hash of the password takes longer than any call may wait.
func TestLogin_OutlastsAShortDeadline(t *testing.T) {
	hashed := make(chan struct{})
	f := startFake(t, func(c *received) error {
		switch {
		case c.method == methodAuthenticate.path:
			if c.nth > 1 {
				select {
				case <-hashed:
				case <-c.ctx.Done():
					return c.ctx.Err()
				}
			}
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: fmt.Sprint(c.nth)})
		case c.token() == "1":
			return answer(errs.Status(errs.InvalidAuthToken))
		}
		return c.stream.SendMsg(&etcdserverpb.PutResponse{})
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p", DialTimeout: time.Minute})
	for f.count(methodAuthenticate) < 2 {
		_, err := c.Put(within(t, 20*time.Millisecond), "k", "v")
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
	close(hashed)
	_, err := c.Put(within(t, time.Minute), "k", "v")
	require.NoError(t, err)
	require.Equal(t, 2, f.count(methodAuthenticate))
}

func TestLogin_GivesItsFailureToACallThatEnds(t *testing.T) {
	f := startFake(t, func(c *received) error {
		switch {
		case c.method != methodAuthenticate.path:
			return answer(errs.Status(errs.InvalidAuthToken))
		case c.nth == 1:
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
		}
		return answer(errs.Status(errs.TooManyRequests))
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
	require.Eventually(t, func() bool {
		_, err := c.Put(within(t, 50*time.Millisecond), "k", "v")
		return errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), errs.TooManyRequests.Error())
	}, 30*time.Second, time.Millisecond)
}

// A login without a caller must not keep later calls from trying again, nor Close from returning.
func TestLogin_WithoutACallerEnds(t *testing.T) {
	f := startFake(t, func(c *received) error {
		switch {
		case c.method != methodAuthenticate.path:
			return answer(errs.Status(errs.InvalidAuthToken))
		case c.nth == 1:
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
		}
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p", DialTimeout: 5 * time.Second})
	require.Eventually(t, func() bool {
		_, _ = c.Put(within(t, 20*time.Millisecond), "k", "v")
		return f.count(methodAuthenticate) >= 3
	}, time.Minute, time.Millisecond)
	require.NoError(t, c.Close())
	require.ErrorIs(t, c.logIn(t.Context(), "t"), ErrClosed)
}

func TestLogin_FindsAMemberThatMakesTokens(t *testing.T) {
	verifies := func(*received) error { return answer(errs.Status(errs.VerifyOnly)) }
	a, b := startFake(t, verifies), startFake(t, verifies)
	signer := startFake(t, func(c *received) error {
		return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: fmt.Sprint(c.nth)})
	})
	c := connectTo(t, Config{Endpoints: []string{signer.address}, Username: "u", Password: "p"})
	require.NoError(t, c.SetEndpoints(a.address, b.address, signer.address))
	for a.count(methodAuthenticate) == 0 || b.count(methodAuthenticate) == 0 {
		require.NoError(t, c.logIn(within(t, time.Minute), c.auth.current()))
		_, err := c.Authenticate(within(t, time.Minute), "u", "p")
		require.NoError(t, err)
	}

	_, err := connectTo(t, Config{Endpoints: []string{a.address, b.address}, DialTimeout: 2 * time.Second}).Authenticate(within(t, time.Minute), "u", "p")
	require.ErrorIs(t, err, errs.VerifyOnly)
	_, err = New(t.Context(), Config{Endpoints: []string{a.address, b.address}, DialTimeout: 2 * time.Second, Username: "u", Password: "p"})
	require.ErrorIs(t, err, errs.VerifyOnly)
	require.ErrorIs(t, err, context.DeadlineExceeded, "etcdctl watch and the discovery try again after a timeout")
}

// The token has expired, and the only member with a private key restarts.
func TestWatch_WaitsForAMemberThatMakesTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logins atomic.Int64
		const back = 2 + 2*maxLogins // the first login after the restart
		f := startNear(t, func(c *received) error {
			if c.method == methodAuthenticate.path {
				if n := logins.Add(1); n > 1 && n < back {
					return answer(errs.Status(errs.VerifyOnly))
				}
				return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: fmt.Sprint(logins.Load())})
			}
			if logins.Load() < back {
				return answer(errs.Status(errs.InvalidAuthToken))
			}
			var request etcdserverpb.WatchRequest
			if err := c.stream.RecvMsg(&request); err != nil {
				return err
			}
			err := c.stream.SendMsg(&etcdserverpb.WatchResponse{Header: header(1), WatchId: request.GetCreateRequest().GetWatchId(), Created: true})
			<-c.ctx.Done()
			return err
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
		res := <-c.Watch(within(t, time.Hour), "k", WithCreatedNotify())
		require.NoError(t, res.Err())
		require.True(t, res.Created)
	})
}

// Authentication is enabled after the client has started. The member denies calls without a token by their certificate.
func TestLogin_FollowsADenialWithoutAToken(t *testing.T) {
	f := startFake(t, func(c *received) error {
		switch {
		case c.method == methodAuthenticate.path && c.nth == 1:
			return answer(errs.Status(errs.AuthNotEnabled))
		case c.method == methodAuthenticate.path:
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
		case c.nth == 2:
			return c.stream.SendMsg(&etcdserverpb.PutResponse{})
		}
		return answer(errs.Status(errs.PermissionDenied))
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
	_, err := c.Put(within(t, time.Minute), "k", "v")
	require.NoError(t, err)
	_, err = c.Put(within(t, time.Minute), "k", "v")
	require.ErrorIs(t, err, errs.PermissionDenied)
	require.Equal(t, 2, f.count(methodAuthenticate), "a denial with a token causes no login")
}

func TestWatch_LogsInAfterADenialWithoutAToken(t *testing.T) {
	f := startFake(t, func(c *received) error {
		switch {
		case c.method == methodAuthenticate.path && c.nth == 1:
			return answer(errs.Status(errs.AuthNotEnabled))
		case c.method == methodAuthenticate.path:
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
		}
		c.request(&etcdserverpb.WatchRequest{})
		res := &etcdserverpb.WatchResponse{Header: &ResponseHeader{Revision: 1}, Created: true}
		if c.token() == "" {
			res.WatchId, res.Canceled, res.CancelReason = -1, true, errs.PermissionDenied.Error()
		}
		err := c.stream.SendMsg(res)
		<-c.ctx.Done()
		return err
	})
	res := <-connectTo(t, Config{Endpoints: []string{f.address}}).Watch(within(t, time.Minute), "k", WithCreatedNotify())
	require.ErrorIs(t, res.Err(), errs.PermissionDenied, "a client without a user")

	res = <-connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"}).Watch(within(t, time.Minute), "k", WithCreatedNotify())
	require.NoError(t, res.Err())
	require.True(t, res.Created)
}

// If the user is deleted, logins fail, and watches and keep-alives end.
func TestLogin_FailsForADeletedUser(t *testing.T) {
	var gone atomic.Bool
	f := startFake(t, func(c *received) error {
		switch {
		case c.method == methodAuthenticate.path && gone.Load():
			return answer(codes.InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
		case c.method == methodAuthenticate.path:
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
		}
		gone.Store(true)
		return answer(codes.Unauthenticated, "etcdserver: invalid auth token")
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
	ctx := within(t, 2*time.Minute)
	_, err := c.Get(ctx, "k")
	require.ErrorIs(t, err, errs.AuthFailed)
	res := <-c.Watch(ctx, "k")
	require.ErrorIs(t, res.Err(), errs.AuthFailed)
	for _, err := range c.GetStream(ctx, "k") {
		require.ErrorIs(t, err, errs.AuthFailed)
	}
	_, err = c.KeepAliveOnce(ctx, 1)
	require.ErrorIs(t, err, errs.AuthFailed)
	_, err = c.Snapshot(ctx)
	require.ErrorIs(t, err, errs.AuthFailed)
	_, err = c.Status(ctx, f.address)
	require.ErrorIs(t, err, errs.AuthFailed)
	require.Equal(t, 1+6, f.count(methodAuthenticate))
}

// Every kind of call sends the current token, and a new one after it was refused.
func TestStreamsCarryTheToken(t *testing.T) {
	f := startFake(t, func(c *received) error {
		if c.method == methodAuthenticate.path {
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: fmt.Sprint(c.nth)})
		}
		if c.nth == 1 {
			return answer(codes.Unauthenticated, "etcdserver: invalid auth token")
		}
		switch c.method {
		case methodRangeStream.path:
			return c.stream.SendMsg(&etcdserverpb.RangeStreamResponse{RangeResponse: &GetResponse{Kvs: []*KeyValue{{Value: []byte(c.token())}}}})
		case methodLeaseKeepAlive.path:
			return c.stream.SendMsg(&LeaseKeepAliveResponse{ID: 1, TTL: 10})
		case methodSnapshot.path:
			return c.stream.SendMsg(&etcdserverpb.SnapshotResponse{Version: c.token()})
		}
		return c.stream.SendMsg(&StatusResponse{Version: c.token()})
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
	ctx := within(t, 2*time.Minute)
	for part, err := range c.GetStream(ctx, "k") {
		require.NoError(t, err)
		require.Equal(t, "2", string(part.Kvs[0].Value))
	}
	_, err := c.KeepAliveOnce(ctx, 1)
	require.NoError(t, err)
	s, err := c.Snapshot(ctx)
	require.NoError(t, err)
	require.Equal(t, "4", s.Version)
	require.NoError(t, s.Close())
	status, err := c.Status(ctx, f.address)
	require.NoError(t, err)
	require.Equal(t, "5", status.Version)
	kept, err := c.KeepAlive(ctx, 1)
	require.NoError(t, err)
	require.Equal(t, int64(10), (<-kept).TTL)
	require.False(t, errors.Is(ctx.Err(), context.DeadlineExceeded))
}
