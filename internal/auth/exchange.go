package auth

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"etcd.alt/api/authpb"
	"etcd.alt/internal/store"
)

// Stored returns the users and the roles as messages, in the order of their names.
func (v *View) Stored() (users []*authpb.User, roles []*authpb.Role) {
	for _, name := range v.Users() {
		u, _ := v.User(name)
		users = append(users, u.stored())
	}
	for _, name := range v.Roles() {
		r, _ := v.Role(name)
		roles = append(roles, &authpb.Role{Name: []byte(r.Name), KeyPermission: r.Permissions})
	}
	return users, roles
}

func (u *User) stored() *authpb.User {
	return &authpb.User{Name: []byte(u.Name), Password: u.Hash, Roles: u.Roles, Options: &authpb.UserAddOptions{NoPassword: u.NoPassword}}
}

// Restore writes users and roles from another source into a store that has none. All passwords count as
// changed at the given auth revision, so tokens that carry an earlier revision are outdated.
func Restore(b *store.Batch, enabled bool, revision uint64, users []*authpb.User, roles []*authpb.Role) error {
	s := newState()
	s.enabled, s.revision = enabled, max(revision, firstRevision)
	for _, r := range roles {
		if len(r.Name) == 0 {
			return fmt.Errorf("auth: a role without a name")
		}
		// Permissions with the same key stay in the order of their grants.
		slices.SortStableFunc(r.KeyPermission, func(a, b *authpb.Permission) int { return slices.Compare(a.Key, b.Key) })
		s.setRole(b, &Role{Name: string(r.Name), Permissions: r.KeyPermission})
	}
	for _, u := range users {
		if len(u.Name) == 0 {
			return fmt.Errorf("auth: a user without a name")
		}
		slices.Sort(u.Roles)
		s.setUser(b, &User{Name: string(u.Name), Hash: u.Password, NoPassword: u.Options.GetNoPassword(), Roles: u.Roles, Made: s.revision, Changed: s.revision})
	}
	s.writeMeta(b)
	return nil
}

// Inherit copies into a restored state what the other source does not record. The view before is an earlier state of
// the same cluster.
//
// A user with the same password hash counts as the same user, and so keeps its watchers. A user without a hash counts
// as the same, and tokens stay valid, only if the auth revision is the same. Otherwise the user may have been added anew, or
// authentication may have been disabled meanwhile.
func (s *State) Inherit(b *store.Batch, before *View) {
	now := s.View()
	unchanged := now.Revision == before.Revision
	for _, name := range now.Users() {
		u, _ := now.User(name)
		old, ok := before.User(name)
		if !ok || !bytes.Equal(old.Hash, u.Hash) || len(u.Hash) == 0 && !unchanged {
			continue
		}
		heir := &User{Name: u.Name, Hash: u.Hash, NoPassword: u.NoPassword, Roles: u.Roles, Made: old.Made, Changed: u.Changed}
		if unchanged {
			heir.Changed = old.Changed
		}
		s.setUser(b, heir)
	}
	if before.Disabled != 0 {
		s.disabled = before.Disabled
		s.writeMeta(b)
	}
}

// SortByRange rewrites the roles of a store for the first released version. That version finds a permission by a binary
// search over key and range end, and expects one permission for each range.
func SortByRange(s *store.Store) error {
	state, err := Load(s)
	if err != nil {
		return err
	}
	byRange := func(a, b *authpb.Permission) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
	}
	b, v := s.NewBatch(), state.View()
	for _, name := range v.Roles() {
		role, _ := v.Role(name)
		var sorted []*authpb.Permission
		for _, p := range slices.SortedFunc(slices.Values(role.Permissions), byRange) {
			switch last := len(sorted) - 1; {
			case last < 0 || byRange(sorted[last], p) != 0:
				sorted = append(sorted, p)
			case sorted[last].PermType != p.PermType:
				sorted[last] = &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: p.Key, RangeEnd: p.RangeEnd}
			}
		}
		state.setRole(b, &Role{Name: name, Permissions: sorted})
	}
	return b.Commit()
}
