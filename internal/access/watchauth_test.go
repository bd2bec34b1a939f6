package access

import (
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/internal/watch"
)

// counting is a token provider that accepts no token, and counts the calls. Each call may cost
// the verification of a JWT's signature.
type counting struct {
	token.Provider
	read int
}

func (c *counting) Read(string) (*token.Token, error) {
	c.read++
	return nil, token.ErrInvalid
}

// newGuard returns a Guard without a member.
func newGuard(users *Users) *Guard {
	return New(Config{Users: users, Now: time.Now, Status: func(err error) error { return status.Error(errs.Status(err)) }})
}

// silent accepts no message.
type silent struct{}

func (silent) Header() watch.Header   { return watch.Header{} }
func (silent) Offer([]byte, int) bool { return true }
func (silent) Push([]byte)            {}
func (silent) Writable(func()) bool   { return true }
func (silent) Flush()                 {}
func (silent) End(error)              {}

// A Watch stream can be opened without a permission. While it has no watcher, a change of users
// does not cause a check of its token.
func TestWatchAuth_SkipsStreamsWithoutWatchers(t *testing.T) {
	st, err := store.Open(store.Options{FS: vfs.NewMem(), Dir: "store"})
	require.NoError(t, err)
	defer st.Close()
	state, err := auth.Load(st)
	require.NoError(t, err)
	change := func(change func(*store.Batch) error) {
		b := st.NewBatch()
		defer b.Discard()
		require.NoError(t, change(b))
		require.NoError(t, b.Commit())
	}
	change(func(b *store.Batch) error {
		return state.AddUser(b, &etcdserverpb.AuthUserAddRequest{Name: "root", Options: nil, HashedPassword: "aGFzaA=="})
	})
	change(func(b *store.Batch) error { return state.GrantRole(b, "root", "root") })
	change(func(b *store.Batch) error { return state.Enable(b) })

	provider := &counting{}
	users := NewUsers()
	users.Tokens = provider
	users.OnAuthChange(state.View())
	g := newGuard(users)
	hub := watch.New(watch.Options{View: func() *mvcc.View { return &mvcc.View{} }})
	const streams = 1000
	for range streams {
		g.NewWatchAuth(Credential{token: "eyJ.bad.signature"}, hub.Open(silent{}, 0))
	}
	provider.read = 0
	change(func(b *store.Batch) error { return state.AddRole(b, "any") })
	change(func(b *store.Batch) error { return state.DeleteRole(b, "any") })
	users.OnAuthChange(state.View())
	require.Zero(t, provider.read, "tokens judged while entries wait, of %d streams without a watcher", streams)
}

// Existing watchers outlive their token, but not their permission for the whole range.
func TestWatchAuth_EndsWatchersWithTheirPermission(t *testing.T) {
	m := newMember(t, true)
	m.grant("r", "a", "b")
	m.grant("r", "b", "c")
	hub := m.hub.Open(silent{}, 0)
	st := m.g.NewWatchAuth(Credential{token: m.login("alice")}, hub)
	m.catchUp()
	m.create(st, "a", nil)
	for end, want := range map[string]error{"c": nil, "d": errs.PermissionDenied} {
		_, err := st.Create(watch.Request{Key: []byte("a1"), End: []byte(end)})
		require.ErrorIs(t, err, want)
	}
	m.expireTokens()
	m.create(st, "a2", errs.InvalidAuthToken)

	m.do(func(b *store.Batch) error { return m.state.RevokePermission(b, "r", []byte("b"), []byte("c")) })
	m.catchUp()
	require.Equal(t, []string{"a"}, alive(hub))
	require.Len(t, st.Revoked(), 1)
	require.ErrorIs(t, <-st.Revoked(), errs.PermissionDenied)
	st.Close()
	require.Empty(t, m.users.mu.watchers)
}

func TestWatchAuth_IdentifiesStreamsWhenAuthIsEnabled(t *testing.T) {
	r := newRig(t)
	r.begin()
	r.grant("r", "a", "")
	r.users.OnAuthChange(r.state.View())
	anonymous, named := r.hub.Open(silent{}, 0), r.hub.Open(silent{}, 0)
	r.create(r.g.NewWatchAuth(Credential{}, anonymous), "a", nil)
	r.create(r.g.NewWatchAuth(Credential{name: "alice"}, named), "a", nil)
	r.enable()
	require.Empty(t, alive(anonymous))
	require.Equal(t, []string{"a"}, alive(named))
}

func TestWatchAuth_AnEndedTokenGainsNoWatcherWhileAuthIsDisabled(t *testing.T) {
	m := newMember(t, true)
	m.grant("r", "a", "c")
	hub := m.hub.Open(silent{}, 0)
	st := m.g.NewWatchAuth(Credential{token: m.login("alice")}, hub)
	m.catchUp()
	m.create(st, "a", nil)
	m.changePassword("alice")
	m.do(func(b *store.Batch) error { m.state.Disable(b); return nil })
	m.catchUp()
	m.create(st, "b", nil)
	m.enable()
	require.Empty(t, alive(hub))
}

// BenchmarkOnAuthChange measures changes of an unrelated user, beside 5,000 watching users with three roles each.
func BenchmarkOnAuthChange(b *testing.B) {
	r := newRig(b)
	r.begin()
	r.do(func(b *store.Batch) error { return r.state.AddRole(b, "shared") })
	r.grant("r", "a", "")
	r.enable()
	for i := range 5000 {
		name := strconv.Itoa(i)
		r.do(func(b *store.Batch) error { return r.state.AddRole(b, name) })
		r.user(name, "r", "shared", name)
	}
	r.users.OnAuthChange(r.state.View())
	for i := range 5000 {
		r.create(r.g.NewWatchAuth(Credential{name: strconv.Itoa(i)}, r.hub.Open(silent{}, 0)), "a", nil)
	}
	added := 0
	b.Run("add", func(b *testing.B) {
		for b.Loop() {
			added++
			r.user("new" + strconv.Itoa(added))
			r.users.OnAuthChange(r.state.View())
		}
	})
	b.Run("revoke", func(b *testing.B) {
		for b.Loop() {
			r.grantRoot("alice")
			r.revokeRoot("alice")
			r.users.OnAuthChange(r.state.View())
		}
	})
}
