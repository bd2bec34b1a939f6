package client_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/client"
)

// as returns another client of the same members, which logs in as a user.
func as(ctx context.Context, t *testing.T, c *client.Client, user, password string) *client.Client {
	t.Helper()
	other, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), Username: user, Password: password})
	require.NoError(t, err)
	t.Cleanup(func() { other.Close() })
	return other
}

func TestUsersAndRoles(t *testing.T) {
	c, ctx := open(t)
	_, err := c.AuthEnable(ctx)
	require.ErrorIs(t, err, errs.RootUserNotExist)
	_, err = c.UserAdd(ctx, "root", "r")
	require.NoError(t, err)
	_, err = c.RoleAdd(ctx, "root")
	require.NoError(t, err)
	_, err = c.UserGrantRole(ctx, "root", "root")
	require.NoError(t, err)
	_, err = c.RoleAdd(ctx, "r")
	require.NoError(t, err)
	_, err = c.RoleGrantPermission(ctx, "r", "k/", client.PrefixEnd("k/"), client.PermReadWrite)
	require.NoError(t, err)
	_, err = c.UserAdd(ctx, "alice", "a")
	require.NoError(t, err)
	_, err = c.UserGrantRole(ctx, "alice", "r")
	require.NoError(t, err)
	role, err := c.RoleGet(ctx, "r")
	require.NoError(t, err)
	require.Equal(t, "k0", string(role.Perm[0].RangeEnd))
	user, err := c.UserGet(ctx, "alice")
	require.NoError(t, err)
	require.Equal(t, []string{"r"}, user.Roles)
	_, err = c.AuthEnable(ctx)
	require.NoError(t, err)

	_, err = c.Put(ctx, "k/a", "v")
	require.ErrorIs(t, err, errs.UserEmpty)
	_, err = client.New(ctx, client.Config{Endpoints: c.Endpoints(), Username: "alice", Password: "wrong"})
	require.ErrorIs(t, err, errs.AuthFailed)
	root, alice := as(ctx, t, c, "root", "r"), as(ctx, t, c, "alice", "a")
	status, err := root.AuthStatus(ctx)
	require.NoError(t, err)
	require.True(t, status.Enabled)
	_, err = alice.Put(ctx, "k/a", "v")
	require.NoError(t, err)
	_, err = alice.Put(ctx, "x", "v")
	require.ErrorIs(t, err, errs.PermissionDenied)
	_, err = alice.UserAdd(ctx, "mallory", "m")
	require.ErrorIs(t, err, errs.PermissionDenied)
	res := next(t, alice.Watch(ctx, "x"))
	require.ErrorIs(t, res.Err(), errs.PermissionDenied)

	// Config.Token is invalid after a new password.
	token, err := c.Authenticate(ctx, "alice", "a")
	require.NoError(t, err)
	bearer, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), Token: token.Token})
	require.NoError(t, err)
	defer bearer.Close()
	_, err = bearer.Get(ctx, "k/a")
	require.NoError(t, err)
	_, err = root.UserChangePassword(ctx, "alice", "b")
	require.NoError(t, err)
	_, err = bearer.Get(ctx, "k/a")
	require.ErrorIs(t, err, errs.InvalidAuthToken)
	_, err = alice.Get(ctx, "k/a")
	require.ErrorIs(t, err, errs.AuthFailed, "her password is another")
}

// All tokens become invalid when authentication is disabled and enabled again. A client with a
// password logs in again: calls, a watch, and a lease that is kept alive continue.
func TestToken_InvalidOnesCauseALogin(t *testing.T) {
	t.Parallel() // it waits
	c, ctx := open(t)
	for _, name := range []string{"root", "alice"} {
		_, err := c.UserAdd(ctx, name, name)
		require.NoError(t, err)
		_, err = c.RoleAdd(ctx, name)
		require.NoError(t, err)
		_, err = c.UserGrantRole(ctx, name, name)
		require.NoError(t, err)
	}
	_, err := c.RoleGrantPermission(ctx, "alice", "k", "", client.PermReadWrite)
	require.NoError(t, err)
	_, err = c.AuthEnable(ctx)
	require.NoError(t, err)
	root, alice := as(ctx, t, c, "root", "root"), as(ctx, t, c, "alice", "alice")
	lease, err := alice.Grant(ctx, 9)
	require.NoError(t, err)
	_, err = alice.Put(ctx, "k", "0", client.WithLease(client.LeaseID(lease.ID)))
	require.NoError(t, err)
	kept, err := alice.KeepAlive(ctx, client.LeaseID(lease.ID))
	require.NoError(t, err)
	watch := alice.Watch(ctx, "k", client.WithRev(2))
	require.Equal(t, "0", string(next(t, watch).Events[0].Kv.Value))

	revision := int64(0)
	for _, value := range []string{"1", "2"} {
		_, err = root.AuthDisable(ctx)
		require.NoError(t, err)
		_, err = c.AuthEnable(ctx)
		require.NoError(t, err)
		put, err := alice.Put(ctx, "k", value, client.WithIgnoreLease())
		require.NoError(t, err)
		revision = put.Header.Revision
		require.Equal(t, value, string(next(t, watch).Events[0].Kv.Value))
	}
	for renewed := false; !renewed; { // after the last change
		res, alive := <-kept
		require.True(t, alive)
		renewed = res.Header.Revision >= revision
	}
	got, err := alice.Get(ctx, "k")
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)

	// A watch ends with an error if its permission is revoked.
	_, err = root.RoleRevokePermission(ctx, "alice", "k", "")
	require.NoError(t, err)
	last := next(t, watch)
	require.ErrorIs(t, last.Err(), errs.PermissionDenied)
}

// The member checks the token of a stream for each new watch. If the client then resumed the open watches on
// another stream, the quiet ones would find their revision compacted.
func TestWatch_AQuietOneSurvivesANewOneWithAnotherToken(t *testing.T) {
	c, ctx := open(t)
	_, err := c.UserAdd(ctx, "root", "r")
	require.NoError(t, err)
	_, err = c.RoleAdd(ctx, "root")
	require.NoError(t, err)
	_, err = c.UserGrantRole(ctx, "root", "root")
	require.NoError(t, err)
	_, err = c.AuthEnable(ctx)
	require.NoError(t, err)
	root := as(ctx, t, c, "root", "r")

	var watches []client.WatchChan
	for range 3 {
		added := len(watches)
		for range 5 { // some of them wait behind the refused one
			watches = append(watches, root.Watch(ctx, "quiet", client.WithCreatedNotify()))
		}
		root.RequestProgress()
		for _, w := range watches[added:] {
			require.True(t, next(t, w).Created)
		}
		for _, w := range watches {
			res := next(t, w)
			require.NoError(t, res.Err())
			require.True(t, res.IsProgressNotify())
		}
		var put *client.PutResponse
		for range 3 {
			put, err = root.Put(ctx, "busy", "")
			require.NoError(t, err)
		}
		_, err = root.Compact(ctx, put.Header.Revision)
		require.NoError(t, err)
		_, err = root.UserChangePassword(ctx, "root", "r") // ends the token
		require.NoError(t, err)
	}
	_, err = root.Put(ctx, "quiet", "v")
	require.NoError(t, err)
	for _, w := range watches {
		res := next(t, w)
		require.NoError(t, res.Err())
		require.Len(t, res.Events, 1)
	}
}
