package auth

import (
	"bytes"
	"encoding/base64"
	"errors"
	"slices"

	"github.com/tidwall/btree/v2"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
)

// firstRevision is the auth revision before the first change.
const firstRevision = 1

// ErrPlainPassword is returned for a password that the proposing member did not hash. The password
// cannot be hashed when the entry is applied, because each member would use a different salt.
var ErrPlainPassword = errors.New("auth: a password in the log that is not hashed, as members before version 3.6 write them")

// State is the mutable set of users and roles. It belongs to the state machine. It writes each
// change into the given batch. After an error nothing has changed. Errors are from package
// errs, except ErrPlainPassword.
type State struct {
	enabled            bool
	revision, disabled uint64
	users              *btree.Map[string, *User]
	roles              *btree.Map[string, *Role]
	bytes              int // memory of users and roles

	view *View // the present view; nil after a change
	sets *sets // the Rights cache of the last view
	// epoch is that of the last view. It is nil after a change that may have removed a user or a permission.
	epoch *Epoch
}

func newState() *State {
	return &State{revision: firstRevision, users: &btree.Map[string, *User]{}, roles: &btree.Map[string, *Role]{}}
}

// View returns the present state. It is the same View until something changes.
func (s *State) View() *View {
	if s.view == nil {
		before := s.sets
		if s.sets = new(sets); before != nil {
			before.before.Store(nil)
			s.sets.before.Store(before)
		}
		if s.epoch == nil {
			s.epoch = new(Epoch)
		}
		s.epoch.last.Store(s.revision)
		s.view = &View{id: &ID{}, epoch: s.epoch, sets: s.sets, Enabled: s.enabled, Revision: s.revision, Disabled: s.disabled, bytes: s.bytes, users: s.users.Clone(), roles: s.roles.Clone()}
	}
	return s.view
}

// Enable switches authentication on.
func (s *State) Enable(b *store.Batch) error {
	if s.enabled {
		return nil
	}
	root, ok := s.users.Lookup(Root)
	switch {
	case !ok:
		return errs.RootUserNotExist
	case !root.Is(Root):
		return errs.RootRoleNotExist
	}
	s.enabled, s.view, s.epoch = true, nil, nil
	s.writeMeta(b)
	return nil
}

// Disable switches authentication off.
func (s *State) Disable(b *store.Batch) {
	if !s.enabled {
		return
	}
	s.enabled, s.disabled = false, s.revision+1
	s.changed(b)
}

// AddUser adds a user.
func (s *State) AddUser(b *store.Batch, r *etcdserverpb.AuthUserAddRequest) error {
	if r.Name == "" {
		return errs.UserEmpty
	}
	if _, ok := s.users.Lookup(r.Name); ok {
		return errs.UserAlreadyExist
	}
	u := &User{Name: r.Name, NoPassword: r.Options.GetNoPassword(), Made: s.revision + 1, Changed: s.revision + 1}
	if !u.NoPassword {
		var err error
		if u.Hash, err = hashOf(r.Password, r.HashedPassword); err != nil {
			return err
		}
	}
	s.setUser(b, u)
	s.extended(b)
	return nil
}

// hashOf returns the stored form of a password that was hashed before its proposal.
func hashOf(plain, hashed string) ([]byte, error) {
	if plain != "" && hashed == "" {
		return nil, ErrPlainPassword
	}
	hash, err := base64.StdEncoding.DecodeString(hashed)
	if err != nil {
		return nil, errs.NoPasswordUser
	}
	return hash, nil
}

// ChangePassword changes the password of a user. A user without a password stays without one.
func (s *State) ChangePassword(b *store.Batch, r *etcdserverpb.AuthUserChangePasswordRequest) error {
	old, ok := s.users.Lookup(r.Name)
	if !ok {
		return errs.UserNotFound
	}
	u := *old
	u.Changed = s.revision + 1
	if !u.NoPassword {
		var err error
		if u.Hash, err = hashOf(r.Password, r.HashedPassword); err != nil {
			return err
		}
	}
	s.setUser(b, &u)
	s.extended(b)
	return nil
}

// DeleteUser deletes a user.
func (s *State) DeleteUser(b *store.Batch, name string) error {
	if s.enabled && name == Root {
		return errs.InvalidAuthMgmt
	}
	u, ok := s.users.Delete(name)
	if !ok {
		return errs.UserNotFound
	}
	s.bytes -= u.size()
	b.Delete(store.SpaceAuth, userKey(name))
	s.changed(b)
	return nil
}

// GrantRole grants a role to a user. The role root need not exist for that.
func (s *State) GrantRole(b *store.Batch, name, role string) error {
	old, ok := s.users.Lookup(name)
	if !ok {
		return errs.UserNotFound
	}
	if _, ok := s.roles.Lookup(role); !ok && role != Root {
		return errs.RoleNotFound
	}
	i, has := slices.BinarySearch(old.Roles, role)
	if has {
		return nil
	}
	u := *old
	u.Roles = slices.Insert(slices.Clone(old.Roles), i, role)
	s.setUser(b, &u)
	s.extended(b)
	return nil
}

// RevokeRole revokes a role of a user.
func (s *State) RevokeRole(b *store.Batch, name, role string) error {
	if s.enabled && name == Root && role == Root {
		return errs.InvalidAuthMgmt
	}
	old, ok := s.users.Lookup(name)
	if !ok {
		return errs.UserNotFound
	}
	if !old.Is(role) {
		return errs.RoleNotGranted
	}
	s.setUser(b, old.without(role))
	s.changed(b)
	return nil
}

// without returns a copy of the user without a role.
func (u *User) without(role string) *User {
	n := *u
	n.Roles = slices.DeleteFunc(slices.Clone(u.Roles), func(r string) bool { return r == role })
	return &n
}

// AddRole adds a role without permissions.
func (s *State) AddRole(b *store.Batch, name string) error {
	if name == "" {
		return errs.RoleEmpty
	}
	if _, ok := s.roles.Lookup(name); ok {
		return errs.RoleAlreadyExist
	}
	s.setRole(b, &Role{Name: name})
	s.extended(b)
	return nil
}

// DeleteRole deletes a role, and revokes it from all its users.
func (s *State) DeleteRole(b *store.Batch, name string) error {
	if s.enabled && name == Root {
		return errs.InvalidAuthMgmt
	}
	r, ok := s.roles.Delete(name)
	if !ok {
		return errs.RoleNotFound
	}
	s.bytes -= r.size()
	b.Delete(store.SpaceAuth, roleKey(name))
	var holders []*User
	for u := range s.users.Values() {
		if u.Is(name) {
			holders = append(holders, u)
		}
	}
	for _, u := range holders {
		s.setUser(b, u.without(name))
	}
	s.changed(b)
	return nil
}

// GrantPermission grants a permission to a role, or changes the type of an existing one.
func (s *State) GrantPermission(b *store.Batch, name string, p *authpb.Permission) error {
	if p == nil {
		return errs.PermissionNotGiven
	}
	if !ValidRange(p.Key, p.RangeEnd) {
		return errs.InvalidAuthMgmt
	}
	old, ok := s.roles.Lookup(name)
	if !ok {
		return errs.RoleNotFound
	}
	// Copy the range, because the memory of the request is reused.
	given := &authpb.Permission{PermType: p.PermType, Key: bytes.Clone(p.Key), RangeEnd: bytes.Clone(p.RangeEnd)}
	i, replaces := old.find(p.Key, p.RangeEnd)
	role := &Role{Name: old.Name, Permissions: slices.Insert(old.without(p.Key, p.RangeEnd), i, given)}
	s.setRole(b, role)
	// Provisioning tools repeat their grants. A repetition removes no right, so no watcher needs a check.
	if replaces && (old.Permissions[i].PermType != p.PermType || len(role.Permissions) < len(old.Permissions)) {
		s.changed(b)
	} else {
		role.base = old.origin()
		s.extended(b)
	}
	return nil
}

// ValidRange reports whether the range of a permission begins with a non-empty key and contains at least one key.
func ValidRange(key, end []byte) bool {
	return len(key) > 0 && (len(end) == 0 || len(end) == 1 && end[0] == 0 || bytes.Compare(key, end) < 0)
}

// RevokePermission revokes a permission of a role.
func (s *State) RevokePermission(b *store.Batch, name string, key, end []byte) error {
	old, ok := s.roles.Lookup(name)
	if !ok {
		return errs.RoleNotFound
	}
	if _, has := old.find(key, end); !has {
		return errs.PermissionNotGranted
	}
	s.setRole(b, &Role{Name: old.Name, Permissions: old.without(key, end)})
	s.changed(b)
	return nil
}

// without returns a copy of the permissions, without those for exactly this range. A role from upstream's etcd may
// have several of them.
func (r *Role) without(key, end []byte) []*authpb.Permission {
	return slices.DeleteFunc(slices.Clone(r.Permissions), func(p *authpb.Permission) bool {
		return bytes.Equal(p.Key, key) && bytes.Equal(p.RangeEnd, end)
	})
}

// find returns the index of the first permission for exactly this range, or else the index at which to
// insert it: after all permissions with the same key. As with upstream, clients see permissions
// with the same key in the order of their grants.
func (r *Role) find(key, end []byte) (int, bool) {
	i, _ := slices.BinarySearchFunc(r.Permissions, key, func(p *authpb.Permission, key []byte) int { return bytes.Compare(p.Key, key) })
	for ; i < len(r.Permissions) && bytes.Equal(r.Permissions[i].Key, key); i++ {
		if bytes.Equal(r.Permissions[i].RangeEnd, end) {
			return i, true
		}
	}
	return i, false
}
