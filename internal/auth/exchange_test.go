package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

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

// Upstream's etcd may keep several permissions for one range.
func TestRestore_DuplicatePermissionsChangeTogether(t *testing.T) {
	permission := func(kind authpb.Permission_Type, end string) *authpb.Permission {
		return &authpb.Permission{PermType: kind, Key: []byte("k"), RangeEnd: []byte(end)}
	}
	to := newBook(t)
	var roles []*authpb.Role
	for _, name := range []string{"changed", "revoked"} {
		roles = append(roles, &authpb.Role{Name: []byte(name), KeyPermission: []*authpb.Permission{
			permission(authpb.Permission_READ, ""), permission(authpb.Permission_READ, "l"), permission(authpb.Permission_READWRITE, "l"),
		}})
	}
	require.NoError(t, to.do(func(b *store.Batch) error { return Restore(b, false, 1, nil, roles) }))
	s, err := Load(to.store)
	require.NoError(t, err)
	require.NoError(t, to.do(func(b *store.Batch) error {
		return s.GrantPermission(b, "changed", permission(authpb.Permission_READ, "l"))
	}))
	require.NoError(t, to.do(func(b *store.Batch) error { return s.RevokePermission(b, "revoked", []byte("k"), []byte("l")) }))
	changed, _ := s.View().Role("changed")
	require.Len(t, changed.Permissions, 2)
	require.Equal(t, authpb.Permission_READ, changed.Permissions[1].PermType)
	revoked, _ := s.View().Role("revoked")
	require.Len(t, revoked.Permissions, 1)
}

func TestSortByRange_LeavesOnePermissionForEachRange(t *testing.T) {
	to := newBook(t)
	permission := func(kind authpb.Permission_Type, end string) *authpb.Permission {
		return &authpb.Permission{PermType: kind, Key: []byte("a"), RangeEnd: []byte(end)}
	}
	role := &authpb.Role{Name: []byte("r"), KeyPermission: []*authpb.Permission{
		permission(authpb.Permission_READ, "z"), permission(authpb.Permission_READ, "b"), permission(authpb.Permission_WRITE, "z"),
	}}
	require.NoError(t, to.do(func(b *store.Batch) error { return Restore(b, false, 7, nil, []*authpb.Role{role}) }))
	require.NoError(t, SortByRange(to.store))

	sorted, err := Load(to.store)
	require.NoError(t, err)
	require.EqualValues(t, 7, sorted.View().Revision)
	r, _ := sorted.View().Role("r")
	require.Len(t, r.Permissions, 2)
	require.True(t, proto.Equal(permission(authpb.Permission_READ, "b"), r.Permissions[0]))
	require.True(t, proto.Equal(permission(authpb.Permission_READWRITE, "z"), r.Permissions[1]))
}

func TestInherit_TellsUsersApartByTheirHashes(t *testing.T) {
	restored := func(revision uint64) (*book, *State) {
		b := newBook(t)
		users := []*authpb.User{{Name: []byte("hashed"), Password: []byte("hash")}, {Name: []byte("bare"), Options: &authpb.UserAddOptions{NoPassword: true}}}
		require.NoError(t, b.do(func(b *store.Batch) error { return Restore(b, true, revision, users, nil) }))
		s, err := Load(b.store)
		require.NoError(t, err)
		return b, s
	}
	_, before := restored(5)
	b, now := restored(9)
	require.NoError(t, b.do(func(b *store.Batch) error { now.Inherit(b, before.View()); return nil }))
	now, err := Load(b.store)
	require.NoError(t, err)
	hashed, _ := now.View().User("hashed")
	require.EqualValues(t, 5, hashed.Made)
	bare, _ := now.View().User("bare")
	require.EqualValues(t, 9, bare.Made, "it may have been deleted and added again")
}

// If a snapshot has a later auth revision, all earlier tokens are outdated.
func TestInherit_OutdatesTokensAfterAChange(t *testing.T) {
	from, to := newBook(t), newBook(t)
	from.enabled()
	require.NoError(t, from.addUser("u"))
	require.NoError(t, from.do(func(b *store.Batch) error { from.Disable(b); return nil }))
	before := from.View()
	later := before.Revision + 2
	users, _ := before.Stored()
	users[1].Password = []byte("another hash of u")
	require.NoError(t, to.do(func(b *store.Batch) error { return Restore(b, true, later, users, nil) }))
	s, err := Load(to.store)
	require.NoError(t, err)
	require.NoError(t, to.do(func(b *store.Batch) error { s.Inherit(b, before); return nil }))

	s, err = Load(to.store)
	require.NoError(t, err)
	require.Equal(t, before.Disabled, s.View().Disabled)
	root, _ := s.View().User(Root)
	require.Equal(t, later, root.Changed, "authentication may have been disabled meanwhile")
	u, _ := s.View().User("u")
	require.Equal(t, later, u.Changed)
	require.Equal(t, later, u.Made, "the user may have been deleted and added again")
}
