package access

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A follower forwards the credential of a client to the leader. A token must not pass for
// the user of a certificate there.
func TestAuthorization_SurvivesForwarding(t *testing.T) {
	for _, c := range []struct{ shown, arrives Credential }{
		{Credential{}, Credential{}},
		{Credential{token: "abc.12"}, Credential{token: "abc.12"}},
		{Credential{name: "root"}, Credential{name: "root"}},
		{Credential{name: "Ada L\u00f8velace\r\nX: y"}, Credential{name: "Ada L\u00f8velace\r\nX: y"}},
		{Credential{token: "abc.12", name: "root"}, Credential{token: "abc.12"}},
		{Credential{token: "Certificate root"}, Credential{token: emptyToken}},
		{Credential{token: "Bearer Certificate root"}, Credential{token: emptyToken}},
	} {
		require.Equal(t, c.arrives, Authorized(c.shown.Authorization()), "%+v", c.shown)
	}
	for _, bad := range []string{"Certificate ", "Certificate %zz"} {
		require.Equal(t, Credential{token: emptyToken}, Authorized(bad))
	}
}

// The name of a user must not outlive the token, even at a member that lags.
func TestForwardedAuthorization_NamesOnlyTheUserOfAValidToken(t *testing.T) {
	m := newMember(t, true)
	alice := m.login("alice")
	c := m.credential(perKey, alice, m.g.CredentialOf)
	for failed, want := range []string{alice, "Certificate alice", alice, "Certificate alice"} {
		require.Equal(t, want, m.g.ForwardedAuthorization(t.Context(), c, failed))
	}
	m.changePassword("alice")
	require.Equal(t, alice, m.g.ForwardedAuthorization(t.Context(), c, 1))
}
