package access

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/internal/watch"
)

// rig has watchers and users, without a member.
type rig struct {
	t     testing.TB
	st    *store.Store
	state *auth.State
	users *Users
	g     *Guard
	hub   *watch.Hub
}

func newRig(t testing.TB) *rig {
	st, err := store.Open(store.Options{FS: vfs.NewMem(), Dir: "store"})
	require.NoError(t, err)
	t.Cleanup(func() { st.Close() })
	state, err := auth.Load(st)
	require.NoError(t, err)
	r := &rig{t: t, st: st, state: state, users: NewUsers()}
	r.users.Tokens = disabling{}
	r.g = newGuard(r.users)
	ks, err := mvcc.Load(st, 1, 0)
	require.NoError(t, err)
	view := ks.Publish()
	r.hub = watch.New(watch.Options{View: func() *mvcc.View { return view }})
	return r
}

func (r *rig) do(change func(*store.Batch) error) {
	b := r.st.NewBatch()
	defer b.Discard()
	require.NoError(r.t, change(b))
	require.NoError(r.t, b.Commit())
}

func (r *rig) user(name string, roles ...string) {
	r.do(func(b *store.Batch) error {
		return r.state.AddUser(b, &etcdserverpb.AuthUserAddRequest{Name: name, HashedPassword: "aGFzaA=="})
	})
	for _, role := range roles {
		r.do(func(b *store.Batch) error { return r.state.GrantRole(b, name, role) })
	}
}
func (r *rig) grant(role, key, end string) {
	r.do(func(b *store.Batch) error {
		return r.state.GrantPermission(b, role, &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte(key), RangeEnd: []byte(end)})
	})
}

// enable turns authentication on.
func (r *rig) enable() {
	r.do(func(b *store.Batch) error { return r.state.Enable(b) })
	r.users.OnAuthChange(r.state.View())
}

// create creates a watcher of a key and checks its error.
func (r *rig) create(st *WatchAuth, key string, want error) {
	r.t.Helper()
	refused, err := st.Create(watch.Request{Key: []byte(key)})
	require.NoError(r.t, refused)
	require.ErrorIs(r.t, err, want)
}

// begin creates the user root, and alice with the role r.
func (r *rig) begin() {
	r.do(func(b *store.Batch) error { return r.state.AddRole(b, "r") })
	r.user("root", "root")
	r.user("alice", "r")
}

// alive returns the keys of a stream's watchers.
func alive(s *watch.Stream) (keys []string) {
	s.Review(func(key, _ []byte) string { keys = append(keys, string(key)); return "" })
	return keys
}

// A watcher is created while authentication is off. It is checked when authentication is on
// again, even if the permissions of its user have not changed.
func TestWatchAuth_ChecksWatchesMadeWithoutAuth(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.grant("r", "a", "")
	r.enable()
	hub := r.hub.Open(silent{}, 0)
	st := r.g.NewWatchAuth(Credential{name: "alice"}, hub)
	r.create(st, "a", nil)
	r.create(st, "secret", errs.PermissionDenied)
	r.do(func(b *store.Batch) error { r.state.Disable(b); return nil })
	r.users.OnAuthChange(r.state.View())
	r.create(st, "secret", nil)
	r.enable()
	require.Equal(t, []string{"a"}, alive(hub), "watchers that alice has, who may read a alone")
}

// A watcher is created after a new auth state is published and before its stream is checked.
// The stream is checked all the same.
func TestWatchAuth_ChecksAWatcherMadeDuringAChange(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.grant("r", "a", "")
	r.grant("r", "b", "")
	r.enable()
	hub := r.hub.Open(silent{}, 0)
	st := r.g.NewWatchAuth(Credential{name: "alice"}, hub)
	r.create(st, "a", nil)
	r.do(func(b *store.Batch) error { return r.state.RevokePermission(b, "r", []byte("a"), nil) })
	v := r.state.View()
	// This does the same as OnAuthChange, with a request of the client in between.
	r.users.now.Swap(v)
	r.create(st, "b", nil)
	st.recheck(v)
	require.Equal(t, []string{"b"}, alive(hub), "alice may read b alone")
}

// A user was deleted and created again between two checks. The new user is another one.
func TestWatchAuth_RecreatedUserIsAnother(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.grant("r", "a", "")
	r.enable()
	hub := r.hub.Open(silent{}, 0)
	st := r.g.NewWatchAuth(Credential{name: "alice"}, hub)
	r.create(st, "a", nil)
	r.do(func(b *store.Batch) error { return r.state.DeleteUser(b, "alice") })
	r.user("alice", "r")
	r.users.OnAuthChange(r.state.View())
	require.Empty(t, alive(hub))
	r.create(st, "a", nil)
	require.Equal(t, []string{"a"}, alive(hub))
}

// A change that removes nothing does no work for a stream. The next revocation still ends its watchers.
func TestWatchAuth_IsNotVisitedForAdditions(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.grant("r", "a", "")
	r.enable()
	hub := r.hub.Open(silent{}, 0)
	st := r.g.NewWatchAuth(Credential{name: "alice"}, hub)
	r.create(st, "a", nil)
	checked := st.permissions
	r.do(func(b *store.Batch) error { return r.state.AddRole(b, "other") })
	r.user("bob", "other")
	r.changePassword("bob")
	r.grant("r", "b", "")
	r.users.OnAuthChange(r.state.View())
	require.Same(t, checked, st.permissions)

	r.create(st, "b", nil)
	r.do(func(b *store.Batch) error { return r.state.RevokePermission(b, "r", []byte("b"), nil) })
	r.grant("r", "c", "") // in the same batch of entries
	r.users.OnAuthChange(r.state.View())
	require.Equal(t, []string{"a"}, alive(hub))
}

// Another member has imported the users of upstream at a later auth revision, and sends its state.
func TestWatchAuth_SurvivesASnapshotWithImportedUsers(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.grant("r", "a", "")
	r.enable()
	hub := r.hub.Open(silent{}, 0)
	r.create(r.g.NewWatchAuth(Credential{name: "alice"}, hub), "a", nil)
	r.grantRoot("alice")
	r.revokeRoot("alice") // begins a new epoch
	r.users.OnAuthChange(r.state.View())
	r.user("bob") // the stream is not visited for this change
	r.users.OnAuthChange(r.state.View())

	other, v := newRig(t), r.state.View()
	users, roles := v.Stored()
	other.do(func(b *store.Batch) error { return auth.Restore(b, true, v.Revision, users, roles) })
	imported, err := auth.Load(other.st)
	require.NoError(t, err)
	r.users.OnAuthChange(imported.View())
	require.Equal(t, []string{"a"}, alive(hub))
}

// The permissions of a user with many roles are computed once as long as they are the same. A
// change of one role does not cause a check of the watches of others.
func TestWatchAuth_ChecksOnlyAffectedStreams(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.grant("r", "a", "")
	r.do(func(b *store.Batch) error { return r.state.Enable(b) })
	before := r.state.View()
	r.do(func(b *store.Batch) error { return r.state.AddRole(b, "other") })
	r.grant("other", "z", "")
	other := r.state.View()
	require.True(t, before.Rights("alice").Equal(other.Rights("alice")))
	require.False(t, before.Rights("alice").Equal(other.Rights("root")))
	r.grant("r", "b", "")
	require.False(t, before.Rights("alice").Equal(r.state.View().Rights("alice")))
}

// disabling is a token provider without valid tokens.
type disabling struct{ token.Provider }

func (disabling) Disabled() {}

// A repair of corruption replaces the state before the token provider exists.
func TestUsers_AcceptASecondStateBeforeTheyHaveTokens(t *testing.T) {
	u, repaired := NewUsers(), &auth.View{Disabled: 7}
	u.OnAuthChange(&auth.View{})
	u.OnAuthChange(repaired)
	require.Same(t, repaired, u.now.Load())
}
