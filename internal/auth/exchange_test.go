package auth

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/authpb"
	"etcd.alt/internal/store"
)

func TestRestore_KeepsTheOrderOfPermissions(t *testing.T) {
	from, to := newBook(t), newBook(t)
	require.NoError(t, from.addRole("r"))
	require.NoError(t, from.grant("r", authpb.Permission_READ, "a", "z"))
	require.NoError(t, from.grant("r", authpb.Permission_READ, "a", "b"))
	users, roles := from.View().Stored()
	require.NoError(t, to.do(func(b *store.Batch) error { return Restore(b, false, 1, users, roles) }))
	restored, err := Load(to.store)
	require.NoError(t, err)
	r, _ := restored.View().Role("r")
	require.Len(t, r.Permissions, 2)
	require.Equal(t, "z", string(r.Permissions[0].RangeEnd))
}
