package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
)

// as returns the header of a request that was authorized in the present state.
func (w *world) as(user string) *etcdserverpb.RequestHeader {
	return &etcdserverpb.RequestHeader{Username: user, AuthRevision: w.m.View().Auth.Revision}
}

// The machine caches the permissions of the last user. A change by that same user must replace them.
func TestRights_EndWhenAUserRevokesItsOwnRole(t *testing.T) {
	w := newWorld(t, nil, verdicts{})
	defer w.close()
	for _, r := range []*etcdserverpb.InternalRaftRequest{
		{Header: w.as("root"), AuthUserAdd: &etcdserverpb.AuthUserAddRequest{Name: "alice", HashedPassword: "eA=="}},
		{Header: w.as("root"), AuthUserGrantRole: &etcdserverpb.AuthUserGrantRoleRequest{User: "alice", Role: "root"}},
		{Header: w.as("alice"), AuthUserRevokeRole: &etcdserverpb.AuthUserRevokeRoleRequest{Name: "alice", Role: "root"}},
	} {
		require.NoError(t, w.apply(r))
	}
	put := &etcdserverpb.InternalRaftRequest{Header: w.as("alice"), Put: &etcdserverpb.PutRequest{Key: []byte("a")}}
	require.ErrorIs(t, w.m.forbidden(put), errs.PermissionDenied)
}

// The check of a lease skips the keys within a permission, but not the key at its exclusive end.
func TestLease_ChecksTheKeyAtTheEndOfAPermission(t *testing.T) {
	w := newWorld(t, nil, verdicts{})
	defer w.close()
	users, b := w.m.auth, w.store.NewBatch()
	defer b.Discard()
	require.NoError(t, users.AddUser(b, &etcdserverpb.AuthUserAddRequest{Name: "alice", HashedPassword: "eA=="}))
	require.NoError(t, users.AddRole(b, "r"))
	require.NoError(t, users.GrantPermission(b, "r", &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("a"), RangeEnd: []byte("c")}))
	require.NoError(t, users.GrantRole(b, "alice", "r"))
	v := users.View()
	check := func(keys ...string) error {
		by := Rights{Auth: v, Leases: &crowded{keys: keys}, Subject: auth.Subject{User: "alice", Revision: v.Revision}}
		return by.Lease(auth.Write, 7)
	}
	require.NoError(t, check("a", "b"))
	require.ErrorIs(t, check("a", "b", "c"), errs.PermissionDenied)
}
