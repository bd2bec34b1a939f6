package access

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/store"
)

// jwts makes the rig accept JWTs with a secret, which it returns.
func (r *rig) jwts(options string) (secret []byte) {
	secret = []byte("a secret of thirty-two bytes, ok")
	path := filepath.Join(r.t.TempDir(), "secret")
	require.NoError(r.t, os.WriteFile(path, secret, 0o600))
	config, err := token.Parse("jwt,sign-method=HS256,priv-key=" + path + options)
	require.NoError(r.t, err)
	r.users.Tokens, err = token.New(token.Options{Config: config})
	require.NoError(r.t, err)
	r.t.Cleanup(r.users.Tokens.Close)
	return secret
}

// A JWT ends when authentication is disabled, as a simple token does. So tokens from before are
// not valid when it is enabled again.
func TestJWT_EndsWhenAuthIsDisabled(t *testing.T) {
	r := newRig(t)
	r.jwts("")
	r.begin()
	r.enable()
	login := func() Credential {
		v := r.state.View()
		alice, ok := v.User("alice")
		require.True(t, ok)
		text, err := r.users.Tokens.Issue(token.Login{User: "alice", Hash: alice.Hash, Revision: v.Revision})
		require.NoError(t, err)
		return Credential{token: text}
	}
	before := login()
	by, err := r.g.subjectOf(r.state.View(), before, true)
	require.NoError(t, err)
	require.Equal(t, "alice", by.User)

	r.do(func(b *store.Batch) error { r.state.Disable(b); return nil })
	r.users.OnAuthChange(r.state.View())
	r.enable()
	_, err = r.g.subjectOf(r.state.View(), before, true)
	require.ErrorIs(t, err, errs.InvalidAuthToken)
	_, err = r.g.subjectOf(r.state.View(), login(), true)
	require.NoError(t, err)
}

// Upstream's tokens have no fingerprint, so only their revision shows that they are outdated.
func TestJWT_WithoutAFingerprintEndsWithThePassword(t *testing.T) {
	r := newRig(t)
	secret := r.jwts("")
	r.begin()
	r.enable()
	for _, change := range []func(){
		func() { r.changePassword("alice") },
		func() {
			r.do(func(b *store.Batch) error { return r.state.DeleteUser(b, "alice") })
			r.user("alice")
		},
	} {
		claims := jwt.MapClaims{"username": "alice", "revision": r.state.View().Revision, "exp": time.Now().Add(time.Hour).Unix()}
		text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(secret)
		require.NoError(t, err)
		_, err = r.g.subjectOf(r.state.View(), Credential{token: text}, true)
		require.NoError(t, err)
		change()
		_, err = r.g.subjectOf(r.state.View(), Credential{token: text}, true)
		require.ErrorIs(t, err, errs.InvalidAuthToken)
	}
}

// Another issuer makes a token for a user that was created a moment ago. A member that may not
// have applied that yet does not refuse the token before it has caught up.
func TestJWT_OfAnotherIssuerWaitsForItsUser(t *testing.T) {
	r := newRig(t)
	secret := r.jwts(",check-revision=false")
	r.begin()
	r.enable()
	text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"username": "bob", "exp": time.Now().Add(time.Hour).Unix()}).SignedString(secret)
	require.NoError(t, err)
	bob := Credential{token: text}
	_, err = r.g.subjectOf(r.state.View(), bob, false)
	require.ErrorIs(t, err, errBehind)
	_, err = r.g.subjectOf(r.state.View(), bob, true)
	require.ErrorIs(t, err, errs.InvalidAuthToken)
	r.user("bob")
	by, err := r.g.subjectOf(r.state.View(), bob, false)
	require.NoError(t, err)
	require.Equal(t, "bob", by.User)
}

// An issuer may put a fixed revision into its tokens. If that is not checked, it does not show when the user was created.
func TestJWT_WithAnUncheckedRevisionWaitsForItsUser(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		secret := m.jwts(",check-revision=false")
		claims := jwt.MapClaims{"username": "bob", "revision": 1, "exp": time.Now().Add(time.Hour).Unix()}
		text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(secret)
		require.NoError(t, err)
		m.call(perKey, errs.InvalidAuthToken, "token", text)
		m.user("bob")
		m.call(perKey, nil, "token", text)
	})
}

// A restart ends simple tokens, although their logins are applied again. A leader of a later term may put new logins
// at the same indexes.
func TestOnLogins_SkipsOnlyReplayedLogins(t *testing.T) {
	applied := &appliedLogins{}
	u := NewUsers()
	u.Tokens, u.Replayed.Index, u.Replayed.Term = applied, 600, 2
	u.OnLogins([]machine.Login{
		{User: "replayed", Index: 100, Term: 2},
		{User: "replacing", Index: 105, Term: 3},
		{User: "later", Index: 601, Term: 2},
	})
	require.Equal(t, []string{"replacing", "later"}, applied.users)
}

// appliedLogins is a token.Provider that records the users of applied logins.
type appliedLogins struct {
	token.Provider
	users []string
}

func (a *appliedLogins) Applied(logins []token.Login) {
	for _, l := range logins {
		a.users = append(a.users, l.User)
	}
}

// rotating is a token provider that calls rotate after each Read.
type rotating struct {
	token.Provider
	rotate func(*token.Token)
}

func (p rotating) Read(text string) (*token.Token, error) {
	t, err := p.Provider.Read(text)
	if err == nil {
		p.rotate(t)
	}
	return t, err
}

// A key is added while a token of an older key is being checked. The token is accepted.
func TestJWT_IsAcceptedDuringARotation(t *testing.T) {
	r := newRig(t)
	path := filepath.Join(t.TempDir(), "keys")
	var bundle []byte
	addKey := func() ed25519.PrivateKey {
		public, private, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		der, err := x509.MarshalPKIXPublicKey(public)
		require.NoError(t, err)
		bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})...)
		require.NoError(t, os.WriteFile(path, bundle, 0o600))
		return private
	}
	text, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"username": "alice", "exp": time.Now().Add(time.Hour).Unix()}).SignedString(addKey())
	require.NoError(t, err)
	config, err := token.Parse("jwt,sign-method=EdDSA,check-revision=false,pub-key=" + path)
	require.NoError(t, err)
	provider, err := token.New(token.Options{Config: config})
	require.NoError(t, err)
	defer provider.Close()
	r.users.Tokens = rotating{provider, func(read *token.Token) {
		addKey()
		require.Eventually(t, func() bool { return !read.Good(time.Now()) }, time.Minute, 10*time.Millisecond, "the keys are loaded")
	}}
	r.begin()
	r.enable()
	by, err := r.g.subjectOf(r.state.View(), Credential{token: text}, true)
	require.NoError(t, err)
	require.Equal(t, "alice", by.User)
}
