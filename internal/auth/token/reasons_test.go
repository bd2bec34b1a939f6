package token

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

// An operator finds the reason for a refused token in the log, once a minute, and never the token.
func TestRefusedTokens_HaveAReasonInTheLog(t *testing.T) {
	k := newEd(t)
	private, _ := keyFiles(t, k)
	p, c, logs := start(t, "jwt,sign-method=EdDSA,issuer=us,audience=we,priv-key="+private)
	forged := func(key any, more claimed) string {
		claims := claimed{"username": "alice", "exp": 1_800_000_060, "iss": "us", "aud": "we"}
		maps.Copy(claims, more)
		return forge(t, jwt.SigningMethodEdDSA, key, claimed{"kid": "a key"}, claims)
	}
	logs.TakeAll()
	refused := func() []observer.LoggedEntry { return logs.TakeAll() }
	for want, text := range map[string]string{
		noJWT:        "abcdefghijklmnop.12",
		tooLong:      strings.Repeat("x", longest+1),
		noKey:        forge(t, jwt.SigningMethodHS256, []byte("x"), nil, nil),
		badSignature: forged(newEd(t), nil),
		badClaims:    forged(k, claimed{"exp": "tomorrow"}),
		noUsername:   forged(k, claimed{"username": ""}),
		noExpiry:     forged(k, claimed{"exp": nil}),
		expired:      forged(k, claimed{"exp": 1_799_999_999}),
		notYet:       forged(k, claimed{"nbf": 1_800_000_001}),
		otherIssuer:  forged(k, claimed{"iss": "you"}),
		otherReader:  forged(k, claimed{"aud": "you"}),
	} {
		for range 3 {
			_, err := p.Read(text)
			require.ErrorIs(t, err, ErrInvalid)
		}
		lines := refused()
		require.Len(t, lines, 1, want)
		require.Equal(t, "refused token", lines[0].Message)
		require.Equal(t, want, lines[0].ContextMap()["reason"])
		require.Equal(t, want == expired, lines[0].Level == zapcore.DebugLevel, want)
		require.NotContains(t, fmt.Sprint(lines[0].ContextMap()), text)
	}
	c.add(reasonInterval)
	_, err := p.Read("abcdefghijklmnop.12")
	require.ErrorIs(t, err, ErrInvalid)
	require.Len(t, refused(), 1, "a minute later")
	c.add(-time.Hour)
	_, err = p.Read("abcdefghijklmnop.12")
	require.ErrorIs(t, err, ErrInvalid)
	require.Len(t, refused(), 1, "the clock was set back")

	read, err := p.Read(forged(k, nil))
	require.NoError(t, err)
	for want, account := range map[string]Account{
		UnknownUser: {Name: "bob"},
		noRevision:  {Name: "alice", Changed: 7},
	} {
		require.Equal(t, want, read.Mismatch(account))
	}
	read, err = p.Read(must(p.Issue(alice)))
	require.NoError(t, err)
	require.Equal(t, outdated, read.Mismatch(Account{Name: "alice", Hash: alice.Hash, Changed: 8}))
	require.Equal(t, otherPassword, read.Mismatch(Account{Name: "alice", Changed: 7}))
	p.Refused(read, outdated)
	require.Equal(t, map[string]any{"reason": outdated, "user-name": "alice"}, refused()[0].ContextMap())
}

// The log names the keys in use, so that operators can compare members. It does not name secrets.
func TestKeys_AreNamedInTheLog(t *testing.T) {
	private, _ := keyFiles(t, newEd(t))
	p, _, logs := startSigned(t, "jwt,sign-method=EdDSA,priv-key="+private)
	id := p.set.Load().signer.id
	line := logs.FilterMessage("loaded token keys").All()[0].ContextMap()
	require.Equal(t, map[string]any{"files": []any{private}, "key-ids": []any{id}, "signing-key-id": id}, line)

	secret := writeFile(t, "secret", []byte("a secret of thirty-two bytes, ok"))
	_, _, logs = startSigned(t, "jwt,sign-method=HS256,priv-key="+secret)
	require.Equal(t, map[string]any{"files": []any{secret}}, logs.FilterMessage("loaded token keys").All()[0].ContextMap())
}

func TestRefusedTokens_NameNoSecretInTheLog(t *testing.T) {
	issuer, _, _ := startSigned(t, "jwt,sign-method=HS256,priv-key="+writeFile(t, "secret", []byte("a secret of thirty-two bytes, ok")))
	other, _, logs := startSigned(t, "jwt,sign-method=HS256,priv-key="+writeFile(t, "other", []byte("another secret of thirty-two, ok")))
	_, err := other.Read(must(issuer.Issue(alice)))
	require.ErrorIs(t, err, ErrInvalid)
	require.Equal(t, map[string]any{"reason": badSignature, "alg": "HS256"}, logs.FilterMessage("refused token").All()[0].ContextMap())
}
