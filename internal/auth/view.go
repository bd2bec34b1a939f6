package auth

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree/v2"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
)

// Root is the name of a user and of a role. The user must exist and have the role before
// authentication can be enabled; the role need not have been added. The role allows everything.
const Root = "root"

// User is a replicated user. It is immutable.
type User struct {
	Name string
	// Hash is the bcrypt hash of the password. A user without a password can only authenticate
	// with a client certificate.
	Hash       []byte
	NoPassword bool
	// Roles are sorted.
	Roles []string
	// Made is the auth revision at which the user was created, Changed the one at which the
	// password last changed.
	Made, Changed uint64
}

// Is reports whether the user has a role.
func (u *User) Is(role string) bool {
	_, ok := slices.BinarySearch(u.Roles, role)
	return ok
}

// Role is a replicated role. It is immutable.
type Role struct {
	Name string
	// Permissions are sorted by key. Those with the same key are in the order of their grants.
	Permissions []*authpb.Permission

	// base is the oldest version of the role after which it has only got permissions for new ranges or repeated grants, or nil.
	base *Role

	once sync.Once
	may  [rights][]span // see spans
}

// View is an immutable auth state.
type View struct {
	// Enabled means that authentication is on.
	Enabled bool
	// Revision is the auth revision.
	Revision uint64
	// Disabled is the auth revision at which authentication was last switched off; 0 for never.
	Disabled uint64

	id     *ID
	epoch  *Epoch
	bytes  int
	users  *btree.Map[string, *User]
	roles  *btree.Map[string, *Role]
	rights sync.Map // cache of the users' Rights, by name
	sets   *sets
}

// ID identifies a view, without keeping it in memory.
type ID struct{ _ byte }

// ID returns the ID of the view.
func (v *View) ID() *ID { return v.id }

// Epoch identifies consecutive views of a State. Each has all users and permissions of the one before, and the same
// value of Enabled. A loaded state begins a new Epoch.
type Epoch struct{ last atomic.Uint64 }

// Epoch returns the Epoch of the view.
func (v *View) Epoch() *Epoch { return v.epoch }

// Last returns the auth revision of the newest view of the Epoch.
func (e *Epoch) Last() uint64 { return e.last.Load() }

// Bytes returns the approximate memory use of all users and roles.
func (v *View) Bytes() int { return v.bytes }

// User returns the user with a name.
func (v *View) User(name string) (*User, bool) { return v.users.Lookup(name) }

// Users returns the names of all users, sorted.
func (v *View) Users() []string { return slices.Collect(v.users.Keys()) }

// Role returns the role with a name.
func (v *View) Role(name string) (*Role, bool) { return v.roles.Lookup(name) }

// Roles returns the names of all roles, sorted.
func (v *View) Roles() []string { return slices.Collect(v.roles.Keys()) }

// Rights returns the permissions of all roles of a user, or nil if the user does not exist.
func (v *View) Rights(name string) *Rights {
	if r, ok := v.rights.Load(name); ok {
		return r.(*Rights)
	}
	u, ok := v.users.Lookup(name)
	if !ok {
		return nil // not cached: unknown names could grow the cache without bound
	}
	r := v.sets.of(u.Roles, v)
	v.rights.Store(u.Name, r)
	return r
}

// Subject is the user of a request, and the auth revision in which the request was authorized.
// The zero value is no user.
type Subject struct {
	User     string
	Revision uint64
}

// Check returns the reason why a subject may not read or write the range from key to end, or
// nil. end is as in requests: empty for the key alone, "\0" for all keys from it on. Errors, in
// this order: errs.UserEmpty, AuthOldRevision, PermissionDenied.
func (v *View) Check(s Subject, right Right, key, end []byte) error {
	switch {
	case !v.Enabled:
		return nil
	case s.Revision == 0:
		return errs.UserEmpty
	case s.Revision < v.Revision:
		return errs.AuthOldRevision
	}
	if r := v.Rights(s.User); r == nil || !r.May(right, key, end) {
		return errs.PermissionDenied
	}
	return nil
}

// CheckRoot returns the reason to deny an operation that needs the role root, or nil. It does
// not compare the revision. Errors: errs.UserEmpty, UserNotFound, PermissionDenied.
func (v *View) CheckRoot(s Subject) error {
	if !v.Enabled {
		return nil
	}
	if s.User == "" {
		return errs.UserEmpty
	}
	u, ok := v.users.Lookup(s.User)
	switch {
	case !ok:
		return errs.UserNotFound
	case !u.Is(Root):
		return errs.PermissionDenied
	}
	return nil
}

// CheckSelf does the same as CheckRoot, but also allows users to read their own record.
func (v *View) CheckSelf(s Subject, name string) error {
	err := v.CheckRoot(s)
	if err != nil && s.User != "" && s.User == name {
		return nil
	}
	return err
}

// CheckHolder does the same as CheckRoot, but also allows users to read their own roles.
func (v *View) CheckHolder(s Subject, role string) error {
	err := v.CheckRoot(s)
	if u, ok := v.users.Lookup(s.User); err != nil && ok && u.Is(role) {
		return nil
	}
	return err
}

// CheckUser returns an error if authentication is enabled and the subject is not an existing user. Errors:
// errs.UserEmpty, PermissionDenied.
func (v *View) CheckUser(s Subject) error {
	if !v.Enabled {
		return nil
	}
	if s.User == "" {
		return errs.UserEmpty
	}
	if _, ok := v.users.Lookup(s.User); !ok {
		return errs.PermissionDenied
	}
	return nil
}
