package server

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/status"

	"etcd.alt/api/authpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth/token"
)

// island is a cluster with members that can be cut off, and with a settable clock for
// tokens.
type island struct {
	t       *testing.T
	members []*Member
	configs []*Config
	env     environment  // of all members
	later   atomic.Int64 // nanoseconds
	cut     atomic.Uint64
	keys    string // the directory of the keys of JWTs
	// barriers counts the requests for read barriers that the cut has dropped.
	barriers atomic.Int64
	// admitted, if set, is called before each proposal.
	admitted atomic.Pointer[func()]
}

// writeKeys replaces the keys for JWTs.
func (c *island) writeKeys() {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	require.NoError(c.t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	require.NoError(c.t, err)
	for name, block := range map[string]*pem.Block{
		"app.rsa":     {Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)},
		"app.rsa.pub": {Type: "PUBLIC KEY", Bytes: public},
	} {
		path := filepath.Join(c.keys, name)
		require.NoError(c.t, os.WriteFile(path+".new", pem.EncodeToMemory(block), 0o600))
		require.NoError(c.t, os.Rename(path+".new", path))
	}
}

// newIsland starts n members with tokens of the given kind.
func newIsland(t *testing.T, kind string, n int) *island {
	c := &island{t: t, env: defaultEnvironment(), keys: t.TempDir()}
	c.writeKeys()
	spec := kind
	if kind == "jwt" {
		spec = fmt.Sprintf("jwt,sign-method=RS512,ttl=10m,priv-key=%s/app.rsa,pub-key=%[1]s/app.rsa.pub", c.keys)
	}
	config, err := token.Parse(spec)
	require.NoError(t, err)
	c.configs = []*Config{authConfig(t)}
	if n > 1 {
		c.configs = steadyClusterOf(t, n)
	}
	for _, one := range c.configs {
		one.BcryptCost, one.AuthToken = 4, config
	}
	c.env.now = func() time.Time { return time.Now().Add(time.Duration(c.later.Load())) }
	c.env.admitted = func() {
		if f := c.admitted.Load(); f != nil {
			(*f)()
		}
	}
	c.env.sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
		return func(all []*raftpb.Message) {
			if cut := c.cut.Load(); cut != 0 {
				if slices.ContainsFunc(all, func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgReadIndex && m.GetFrom() == cut }) {
					c.barriers.Add(1)
				}
				all = slices.DeleteFunc(slices.Clone(all), func(m *raftpb.Message) bool { return m.GetTo() == cut || m.GetFrom() == cut })
			}
			send(all)
		}
	}
	c.members = startAllWith(t, c.configs, environments(n, c.env))
	return c
}

// TestToken_CachedOneEndsAtOnce uses a token until all members have cached the result of
// its check. After an event that must end the token, the next call fails.
func TestToken_CachedOneEndsAtOnce(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"simple", "jwt"} {
		for _, n := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s at %d members", kind, n), func(t *testing.T) { endsOfTokens(newIsland(t, kind, n), kind) })
		}
	}
}

func endsOfTokens(c *island, kind string) {
	t := c.t
	at := 0
	if len(c.members) > 1 {
		at = (leaderOf(t, c.members) + 1) % 3 // a follower
	}
	here := somebody{t, dial(t, c.members[at]), ""}
	there := somebody{t, dial(t, c.members[(at+1)%len(c.members)]), ""}
	here.addRole("r", permission(authpb.Permission_READ, "k", ""))
	here.addUser("alice", "pw", "r")
	root := there.enable()
	require.NoError(t, root.put("k", "v"))
	// reads makes a linearizable and two serializable reads. The last one has the same
	// headers each time, because it has no deadline.
	reads := func(alice somebody) error {
		_, err := alice.get("k")
		local := &pb.RangeRequest{Key: []byte("k"), Serializable: true}
		_, dated := ask[pb.RangeResponse](alice, "KV/Range", local)
		undated := alice.conn.Invoke(alice.with(t.Context()), "/etcdserverpb.KV/Range", local, &pb.RangeResponse{})
		if err == nil {
			err = dated
		}
		require.Equal(t, status.Convert(err), status.Convert(undated))
		return err
	}
	// remembered returns a new token of alice that this member has cached.
	remembered := func() somebody {
		t.Helper()
		alice := there.login("alice", "pw")
		alice.conn = here.conn
		for range 3 {
			require.NoError(t, reads(alice))
		}
		return alice
	}
	again := func() { root = there.login("root", "r") }

	// Changes of other users and of her permissions do not end a token of alice.
	alice := remembered()
	root.addUser("other", "pw")
	root.addRole("s")
	require.NoError(t, reads(alice))
	must[pb.AuthUserRevokeRoleResponse](root, "Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: "alice", Role: "r"})
	require.EqualError(t, reads(alice), permissionDenied, "the revocation takes effect at once")
	must[pb.AuthUserGrantRoleResponse](root, "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "alice", Role: "r"})
	require.NoError(t, reads(alice))

	// The token expires.
	c.later.Add(int64(4 * time.Minute))
	require.NoError(t, reads(alice))
	again()
	if kind == "simple" {
		c.later.Add(int64(4 * time.Minute)) // each use extends a simple token
		require.NoError(t, reads(alice))
	}
	c.later.Add(int64(7 * time.Minute))
	require.EqualError(t, reads(alice), invalidToken)
	again()

	password := func(name string) {
		t.Helper()
		must[pb.AuthUserChangePasswordResponse](root, "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: name, Password: "pw"})
	}
	gone := func(name string) {
		t.Helper()
		must[pb.AuthUserDeleteResponse](root, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: name})
	}
	alice = remembered()
	password("alice")
	require.EqualError(t, reads(alice), invalidToken, "tokens end even if the new password is the same")
	alice = remembered()
	gone("alice")
	require.EqualError(t, reads(alice), invalidToken)
	root.addUser("alice", "pw", "r")
	require.EqualError(t, reads(alice), invalidToken, "the new alice is another user")
	alice = remembered()
	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	must[pb.AuthEnableResponse](there, "Auth/AuthEnable", &pb.AuthEnableRequest{})
	require.EqualError(t, reads(alice), invalidToken, "it is of the time before authentication was disabled")
	again()

	if len(c.members) > 1 {
		alice, bob := remembered(), there
		root.addUser("bob", "pw", "r")
		bob = there.login("bob", "pw")
		bob.conn = here.conn
		require.NoError(t, reads(bob))
		c.bySnapshot(at, root, func() {
			gone("alice")
			password("bob")
		})
		require.EqualError(t, reads(alice), invalidToken, "alice is deleted in the snapshot")
		require.EqualError(t, reads(bob), invalidToken, "bob has a new password in the snapshot")
		again()
		root.addUser("alice", "pw", "r")
	}

	alice = remembered()
	if kind == "jwt" {
		c.writeKeys()
		// Only one call is repeated. With several, one could still be checked with the
		// old key.
		require.Eventually(t, func() bool {
			_, err := alice.get("k")
			return err != nil
		}, time.Minute, 20*time.Millisecond, "the new key is used")
		require.EqualError(t, reads(alice), invalidToken)
		return
	}
	// A member loses its simple tokens when it stops.
	require.NoError(t, c.members[at].Close())
	c.members[at] = startWith(t, c.configs[at], c.env)
	t.Cleanup(func() { c.members[at].Close() })
	alice.conn = dial(t, c.members[at])
	require.EqualError(t, reads(alice), invalidToken)
}

// bySnapshot cuts a member off while users change. It then writes so much that the member
// needs a snapshot.
func (c *island) bySnapshot(at int, root somebody, change func()) {
	t := c.t
	m := c.members[at]
	before := m.state.View()
	c.cut.Store(m.state.Data.Identity.MemberID)
	change()
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for i := range 1100 { // together more than the leader keeps of its log for a member that was just connected
				if err := root.put("filler", strings.Repeat(fmt.Sprint(i), 1500)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	require.Equal(t, before.Applied, m.state.View().Applied, "the member is cut off")
	store := m.state.Data.Store()
	c.cut.Store(0)
	require.Eventually(t, func() bool { return m.state.View().Auth.Revision > before.Auth.Revision }, time.Minute, 10*time.Millisecond)
	require.NotSame(t, store, m.state.Data.Store(), "the member has got a snapshot")
}
