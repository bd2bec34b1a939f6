package access

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/store"
)

func TestTokenCache_EndsWithTheToken(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		for _, end := range []func(){
			m.expireTokens,
			m.users.Tokens.Disabled,
			func() { m.changePassword("alice"); m.catchUp() },
			func() { m.do(func(b *store.Batch) error { return m.state.DeleteUser(b, "alice") }); m.catchUp() },
		} {
			alice := m.login("alice")
			for range 3 { // a header block is cached only when it no longer changes HPACK's table
				m.call(perKey, nil, "token", alice)
			}
			end()
			m.call(perKey, errs.InvalidAuthToken, "token", alice)
		}
	})
}

// A call that has passed its access check outlives the expiry of its token, but no revocation.
func TestCallerPermissions_FollowChangesDuringACall(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*laggingMember)
		want   error
	}{
		"expiry":       {func(m *laggingMember) { m.expireTokens(); m.user("bob"); m.catchUp() }, nil},
		"withdrawal":   {func(m *laggingMember) { m.users.Tokens.Disabled() }, errs.InvalidAuthToken},
		"new password": {func(m *laggingMember) { m.changePassword("alice"); m.catchUp() }, errs.InvalidAuthToken},
		"revoked role": {func(m *laggingMember) { m.revokeRoot("alice"); m.catchUp() }, errs.PermissionDenied},
	} {
		t.Run(name, func(t *testing.T) {
			for earlier := range 4 { // after a barrier, from the cache of the connection, and from that of the headers
				m := newMember(t, false)
				m.grantRoot("alice")
				alice := m.login("alice")
				for range earlier {
					m.call(perKey, nil, "token", alice)
				}
				m.handler = func(a CallInfo) error { c.change(m); return m.g.CheckRoot(a) }
				m.call(perKey, c.want, "token", alice)
			}
		})
	}
}

// credential returns the result of read for a call with a token.
func (m *laggingMember) credential(path, text string, read func(CallInfo) Credential) (c Credential) {
	m.handler = func(a CallInfo) error { c = read(a); return nil }
	m.call(path, nil, "token", text)
	return c
}

func TestLastingCredential_OutlivesOnlyTheExpiry(t *testing.T) {
	m := newMember(t, true)
	alice := m.login("alice")
	plain, lasting := m.credential(perKey, alice, m.g.CredentialOf), m.credential(perKey, alice, m.g.LastingCredentialOf)
	check := func(c Credential) error {
		m.catchUp()
		by, err := m.g.Permissions(m.view.Load(), c)
		if err == nil {
			require.Equal(t, "alice", by.Subject.User)
			require.Equal(t, m.state.View().Revision, by.Subject.Revision)
		}
		return err
	}
	m.expireTokens()
	m.user("bob") // the auth revision is now later than that of the token
	require.NoError(t, check(lasting))
	require.ErrorIs(t, check(plain), errs.InvalidAuthToken)
	m.changePassword("alice")
	require.ErrorIs(t, check(lasting), errs.InvalidAuthToken)
	require.NoError(t, check(lasting.WithoutToken()))
}

func TestLastingCredential_EndsWithItsSigningKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t, true)
		path := filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(path, []byte(strings.Repeat("old", 11)), 0o600))
		config, err := token.Parse("jwt,sign-method=HS256,priv-key=" + path)
		require.NoError(t, err)
		m.users.Tokens, err = token.New(token.Options{Config: config})
		require.NoError(t, err)
		defer m.users.Tokens.Close()
		lasting := m.credential(perKey, m.login("alice"), m.g.LastingCredentialOf)
		require.NoError(t, os.WriteFile(path, []byte(strings.Repeat("new", 12)), 0o600))
		require.ErrorIs(t, m.g.AwaitKeyRemoval(t.Context(), lasting), errs.InvalidAuthToken)
	})
}

// A call goes on if its key gets another kid, and still ends when that key is removed.
func TestLastingCredential_FollowsARenamedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t, true)
		path := filepath.Join(t.TempDir(), "jwks")
		publish := func(kid string, key ed25519.PrivateKey) {
			x := base64.RawURLEncoding.EncodeToString(key.Public().(ed25519.PublicKey))
			require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":%q,"x":%q}]}`, kid, x), 0o600))
		}
		_, key, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		publish("first", key)
		config, err := token.Parse("jwt,check-revision=false,jwks=" + path)
		require.NoError(t, err)
		m.users.Tokens, err = token.New(token.Options{Config: config})
		require.NoError(t, err)
		defer m.users.Tokens.Close()
		text, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"username": "alice", "exp": time.Now().Add(time.Hour).Unix()}).SignedString(key)
		require.NoError(t, err)
		lasting, ended := m.credential(perKey, text, m.g.LastingCredentialOf), make(chan error, 1)
		go func() { ended <- m.g.AwaitKeyRemoval(t.Context(), lasting) }()

		publish("second", key)
		time.Sleep(2500 * time.Millisecond)
		require.Empty(t, ended)
		publish("second", ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
		require.ErrorIs(t, <-ended, errs.InvalidAuthToken)
	})
}

func TestPermissionsAfterBarrier_WaitsForTheLogin(t *testing.T) {
	m := newMember(t, true)
	m.user("bob")
	by, err := m.g.PermissionsAfterBarrier(t.Context(), m.credential(perMessage, m.login("bob"), m.g.CredentialOf))
	require.NoError(t, err)
	require.Equal(t, "bob", by.Subject.User)
}

func TestClientCertificate_NamesTheUserOfACallWithoutAToken(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		m.g.c.ClientCertAuth = true
		m.call(root, nil)
		m.call(root, errs.PermissionDenied, "token", m.login("alice"))
		m.call(root, errs.InvalidAuthToken, "token", "")
		m.call(root, errs.UserEmpty, "grpcgateway-accept", "*/*")

		m.connect("")
		m.call(perKey, errs.PermissionDenied)

		m.connect("bob")
		m.call(perKey, errs.PermissionDenied)
		m.user("bob", "root")
		m.call(root, nil)
	})
}

func TestClock_ReturnsTheArrivalOfEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t, false)
		m.g.c.Now = nil
		for range 5 {
			time.Sleep(400 * time.Millisecond)
			require.WithinDuration(t, time.Now(), m.credential(open, "", m.g.CredentialOf).now, 0)
		}
	})
}

// The expiry of a JWT is compared with the time of day, which an operator may correct.
func TestClock_FollowsAStepOfTheWallClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t, false)
		m.g.c.Now = nil
		m.credential(open, "", m.g.CredentialOf)
		last := m.g.clock.set.Load()
		m.g.clock.set.Store(&reading{last.wall.Add(-time.Hour), last.engine})
		time.Sleep(1100 * time.Millisecond)
		require.WithinDuration(t, time.Now(), m.credential(open, "", m.g.CredentialOf).now, 0)
	})
}
