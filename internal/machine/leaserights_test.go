package machine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/store"
)

// crowded is one lease with many keys, which are sorted. It counts the keys that it returns.
type crowded struct {
	keys  []string
	shown int
}

func (c *crowded) Get(id int64) (lease.Lease, bool) { return lease.Lease{ID: id}, true }

func (c *crowded) KeyFrom(_ int64, from string) (string, bool) {
	i, _ := slices.BinarySearch(c.keys, from)
	if i == len(c.keys) {
		return "", false
	}
	c.shown++
	return c.keys[i], true
}

// The permissions for the keys of a lease are checked once for a transaction, however
// many puts use the lease. Keys with the same permission are not checked one by one. The
// check runs on the goroutine that applies entries.
func TestTxn_ChecksTheKeysOfALeaseOnce(t *testing.T) {
	st, err := store.Open(store.Options{FS: vfs.NewMem(), Dir: "store"})
	require.NoError(t, err)
	defer st.Close()
	users, err := auth.Load(st)
	require.NoError(t, err)
	b := st.NewBatch()
	defer b.Discard()
	for _, err := range []error{
		users.AddUser(b, &etcdserverpb.AuthUserAddRequest{Name: "root", HashedPassword: "aGFzaA=="}),
		users.GrantRole(b, "root", "root"),
		users.AddUser(b, &etcdserverpb.AuthUserAddRequest{Name: "alice", HashedPassword: "aGFzaA=="}),
		users.AddRole(b, "r"),
		users.GrantPermission(b, "r", &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a/"), RangeEnd: []byte("a0")}),
		users.GrantPermission(b, "r", &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("c/"), RangeEnd: []byte("c0")}),
		users.GrantRole(b, "alice", "r"),
		users.Enable(b),
	} {
		require.NoError(t, err)
	}
	v := users.View()
	leases := &crowded{}
	for i := range 1000 {
		leases.keys = append(leases.keys, fmt.Sprint("a/", i), fmt.Sprint("c/", i))
	}
	slices.Sort(leases.keys)
	by := Rights{Auth: v, Leases: leases, Subject: auth.Subject{User: "alice", Revision: v.Revision}}
	r := &etcdserverpb.TxnRequest{}
	for i := range 100 {
		r.Success = append(r.Success, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{
			RequestPut: &etcdserverpb.PutRequest{Key: fmt.Append(nil, "a/", i), Lease: 7},
		}})
	}
	require.NoError(t, by.Txn(r))
	require.Equal(t, 2, leases.shown, "one key for each permission")

	// Each key has a permission of its own.
	require.NoError(t, users.RevokePermission(b, "r", []byte("a/"), []byte("a0")))
	for i := range 1000 {
		require.NoError(t, users.GrantPermission(b, "r", &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: fmt.Append(nil, "a/", i)}))
	}
	v = users.View()
	by = Rights{Auth: v, Leases: leases, Subject: auth.Subject{User: "alice", Revision: v.Revision}}
	require.NoError(t, by.Txn(r))
	require.LessOrEqual(t, leases.shown, len(leases.keys), "keys that were checked for one transaction")
	require.NoError(t, users.RevokePermission(b, "r", []byte("a/500"), nil))
	v = users.View()
	by = Rights{Auth: v, Leases: leases, Subject: auth.Subject{User: "alice", Revision: v.Revision}}
	require.ErrorIs(t, by.Txn(r), errs.PermissionDenied)
}
