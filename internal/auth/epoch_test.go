package auth

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/authpb"
	"etcd.alt/api/etcdserverpb"
)

// Each view of a random history is compared with the one before. Up to three changes lie between them.
func TestEpoch_EndsWithEachLoss(t *testing.T) {
	s := newBook(t)
	s.enabled()
	b := s.store.NewBatch()
	defer b.Discard()
	const keys = "abc"
	var user, role string
	var key []byte
	dice := rand.New(rand.NewPCG(1, 2))
	grant := func() error {
		return s.GrantPermission(b, role, &authpb.Permission{PermType: authpb.Permission_Type(dice.IntN(3)), Key: key})
	}
	addUser := func() error { return s.AddUser(b, &etcdserverpb.AuthUserAddRequest{Name: user}) }
	addRole := func() error { return s.AddRole(b, role) }
	grantRole := func() error { return s.GrantRole(b, user, role) }
	changes := []func() error{
		addUser, addUser, addRole, addRole, grantRole, grantRole, grantRole, grant, grant, grant, grant,
		func() error { return s.ChangePassword(b, &etcdserverpb.AuthUserChangePasswordRequest{Name: user}) },
		func() error { return s.DeleteUser(b, user) },
		func() error { return s.DeleteRole(b, role) },
		func() error { return s.RevokeRole(b, user, role) },
		func() error { return s.RevokePermission(b, role, key, nil) },
		func() error { s.Disable(b); return nil },
		func() error { return s.Enable(b) },
	}
	continued := 0
	for range 10_000 {
		old := s.View()
		for range 1 + dice.IntN(3) {
			user, role, key = []string{"u", "v"}[dice.IntN(2)], []string{"p", "q"}[dice.IntN(2)], []byte{keys[dice.IntN(len(keys))]}
			_ = changes[dice.IntN(len(changes))]() // a refused change leaves the state as it is
		}
		now := s.View()
		require.Equal(t, now.Revision, now.Epoch().Last())
		if now.Epoch() != old.Epoch() {
			require.Equal(t, old.Revision, old.Epoch().Last())
			continue
		}
		if now != old {
			continued++
		}
		require.Equal(t, old.Enabled, now.Enabled)
		for _, name := range old.Users() {
			before, _ := old.User(name)
			after, ok := now.User(name)
			require.True(t, ok && after.Made == before.Made, "user %s was deleted", name)
			for right := range rights {
				for _, k := range []byte(keys) {
					lost := old.Rights(name).May(right, []byte{k}, nil) && !now.Rights(name).May(right, []byte{k}, nil)
					require.False(t, lost, "user %s has lost right %d for key %c", name, right, k)
				}
			}
		}
	}
	require.Positive(t, continued)
}

// A role from upstream's etcd may have a range twice. A grant replaces both permissions.
func TestEpoch_ContinuesAfterARepeatedGrantUnlessItReplacesMore(t *testing.T) {
	s := newBook(t)
	b := s.store.NewBatch()
	defer b.Discard()
	write, read := &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("k")}, &authpb.Permission{Key: []byte("k")}
	for _, had := range [][]*authpb.Permission{{write}, {write, read}} {
		s.setRole(b, &Role{Name: "r", Permissions: had})
		s.changed(b)
		old := s.View()
		require.NoError(t, s.GrantPermission(b, "r", write))
		require.Equal(t, old.Revision+1, s.View().Revision)
		require.Equal(t, len(had) == 1, s.View().Epoch() == old.Epoch())
	}
}
