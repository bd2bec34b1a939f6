package auth

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/authpb"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
)

// Any two Rights of a random history are compared, in both orders.
func TestExtends_HoldsAfterAdditionsAndNeverAfterALoss(t *testing.T) {
	st, err := store.Open(store.Options{FS: vfs.NewMem(), Dir: "store"})
	require.NoError(t, err)
	defer st.Close()
	s, err := Load(st)
	require.NoError(t, err)
	b := st.NewBatch()
	defer b.Discard()
	require.NoError(t, s.AddUser(b, &etcdserverpb.AuthUserAddRequest{Name: "u", HashedPassword: "aGFzaA=="}))

	const keys = "abcde"
	dice := rand.New(rand.NewPCG(1, 2))
	history := []*Rights{s.View().Rights("u")}
	for range 1500 {
		name, key := []string{"p", "q", Root}[dice.IntN(3)], []byte{keys[dice.IntN(len(keys))]}
		adds := false
		switch n := dice.IntN(20); { // a refused change leaves the state as it is
		case n < 3:
			adds = s.AddRole(b, name) == nil
		case n < 6:
			adds = s.GrantRole(b, "u", name) == nil
		case n < 7:
			_ = s.DeleteRole(b, name)
		case n < 9:
			_ = s.RevokeRole(b, "u", name)
		case n < 12:
			_ = s.RevokePermission(b, name, key, nil)
		default:
			if role, ok := s.roles.Lookup(name); ok {
				p := &authpb.Permission{PermType: authpb.Permission_Type(dice.IntN(3)), Key: key}
				i, replaces := role.find(key, nil)
				adds = !replaces || role.Permissions[i].PermType == p.PermType
				require.NoError(t, s.GrantPermission(b, name, p))
			}
		}
		now := s.View().Rights("u")
		require.True(t, !adds || now.Version().Extends(history[len(history)-1].Version()))
		history = append(history, now)
	}
	for i, old := range history {
		require.False(t, old.Version().Extends(nil))
		for j, now := range history {
			if !now.Version().Extends(old.Version()) {
				continue
			}
			for right := range rights {
				for _, k := range []byte(keys) {
					if old.May(right, []byte{k}, nil) && !now.May(right, []byte{k}, nil) {
						t.Fatalf("state %d extends state %d, but lacks right %d for key %c", j, i, right, k)
					}
				}
			}
		}
	}
}

// Each user has its own set of many roles. Their unions would need far more memory than the roles do.
func TestRights_UnionsOfManySetsAreLimited(t *testing.T) {
	const roles, permissions, users = fewRoles + 2, 100, 60
	s := newState()
	key := func(role, permission int) []byte { return fmt.Appendf(nil, "%03d/%03d", role, permission) }
	var names []string
	for i := range roles {
		role := &Role{Name: fmt.Sprintf("%03d", i)}
		for j := range permissions {
			role.Permissions = append(role.Permissions, &authpb.Permission{PermType: authpb.Permission_READ, Key: key(i, j)})
		}
		s.putRole(role)
		names = append(names, role.Name)
	}
	for i := range users {
		s.putUser((&User{Name: names[i], Roles: names}).without(names[i]))
	}
	for _, step := range []int{1, 7} { // the second view reuses unions, in another order
		s.view = nil
		v, spans := s.View(), 0
		for n := range users {
			i := n * step % users
			r := v.Rights(names[i])
			require.False(t, r.May(Read, key(i, 0), nil))
			require.False(t, r.May(Write, key(i+1, 0), nil))
			require.True(t, r.May(Read, key(i+1, 0), nil))
			require.False(t, r.May(Read, key(i+1, 0), key(i+1, 1)))
			end, _ := r.End(Read, key(i+1, 0))
			require.Equal(t, append(key(i+1, 0), 0), end)
			spans += len(r.all[Read])
		}
		require.Positive(t, spans)
		require.LessOrEqual(t, spans, 1<<18)
	}
}
