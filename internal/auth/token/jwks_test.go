package token

import (
	"encoding/json"
	"math/big"
	"testing"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"
)

// An unusable key is ignored with a warning, at the start and when the file changes. The other
// keys of the set are used (RFC 7517, section 5).
func TestKeySetFile_IgnoresUnusableKeys(t *testing.T) {
	first, second := newEd(t), newEd(t)
	unusable := []any{
		claimed{"kty": "RSA", "kid": "odd", "e": "AQAB"},
		jwkOf(newRSA(t, 1024).Public(), claimed{"kid": "wrong-alg", "alg": "ES256"}),
		claimed{"kty": "OKP", "crv": "Ed25519", "x": "AAAA"},
		claimed{"kty": "EC", "crv": "P-256", "x": 7},
		"not an object",
	}
	write := func(path string, good claimed) string {
		return writeFile(t, path, must(json.Marshal(claimed{"keys": append(unusable[:len(unusable):len(unusable)], good)})))
	}
	path := write("keys.json", jwkOf(first.Public(), claimed{"kid": "first"}))
	p, _, logs := startSigned(t, "jwt,jwks="+path)
	valid := func(key any, kid string) bool {
		_, err := p.Read(forge(t, jwt.SigningMethodEdDSA, key, claimed{"kid": kid}, claimed{"username": "a", "exp": 1_900_000_000}))
		return err == nil
	}
	require.True(t, valid(first, "first"))
	warnings := logs.FilterMessage("ignoring keys that cannot be used").All()
	require.Len(t, warnings, 1)
	fields := warnings[0].ContextMap()
	require.EqualValues(t, len(unusable), fields["ignored"])
	require.Contains(t, fields["errors"], `key 0 (kid "odd"): n is missing, or not base64url`)

	write(path, jwkOf(second.Public(), claimed{"kid": "second"}))
	p.look()
	require.True(t, valid(second, "second"))
	require.False(t, valid(first, "first"))
	p.look()
	require.Equal(t, 2, logs.FilterMessage("ignoring keys that cannot be used").Len(), "one line for each content of the file")
}

// Such a key verifies no token, so it must not replace the keys of the previous file.
func TestKeySetFile_KeepsItsKeysIfAnRSAKeyIsDamaged(t *testing.T) {
	key := newRSA(t, 1024)
	path := writeFile(t, "keys.json", jwksOf(jwkOf(key.Public(), nil)))
	p, _, _ := startSigned(t, "jwt,jwks="+path)
	text := forge(t, jwt.SigningMethodRS256, key, nil, claimed{"username": "a", "exp": 1_900_000_000})
	for name, damage := range map[string]claimed{
		"even modulus":  {"n": b64(new(big.Int).SetBit(key.N, 0, 0).Bytes())},
		"even exponent": {"e": b64([]byte{1, 0, 0})},
	} {
		writeFile(t, path, jwksOf(jwkOf(key.Public(), damage)))
		p.look()
		_, err := p.Read(text)
		require.NoError(t, err, name)
	}
}

// RFC 9864 renames "EdDSA" to "Ed25519", in keys and in tokens.
func TestKeySetFile_TakesEd25519AsAlgorithm(t *testing.T) {
	key := newEd(t)
	path := writeFile(t, "keys.json", jwksOf(jwkOf(key.Public(), claimed{"kid": "k", "alg": "Ed25519"})))
	p, _, _ := startSigned(t, "jwt,jwks="+path)
	for _, alg := range []string{"EdDSA", "Ed25519"} {
		text := forge(t, jwt.SigningMethodEdDSA, key, claimed{"kid": "k", "alg": alg}, claimed{"username": "a", "exp": 1_900_000_000})
		_, err := p.Read(text)
		require.NoError(t, err, alg)
	}
}

// If only the algorithm of a key changes, tokens of the previous algorithm are refused.
func TestKeySetFile_FollowsAChangedAlgorithm(t *testing.T) {
	key := newRSA(t, 1024)
	path := writeFile(t, "keys.json", jwksOf(jwkOf(key.Public(), claimed{"alg": "RS256"})))
	p, _, _ := startSigned(t, "jwt,jwks="+path)
	claims := claimed{"username": "a", "exp": 1_900_000_000}
	old := forge(t, jwt.SigningMethodRS256, key, nil, claims)
	read := must(p.Read(old))

	writeFile(t, path, jwksOf(jwkOf(key.Public(), claimed{"alg": "PS256"})))
	p.look()
	_, err := p.Read(old)
	require.ErrorIs(t, err, ErrInvalid)
	require.True(t, read.Withdrawn())
	_, err = p.Read(forge(t, jwt.SigningMethodPS256, key, nil, claims))
	require.NoError(t, err)
}

func TestKeySetFile_FollowsAChangedKid(t *testing.T) {
	key := newEd(t)
	path := writeFile(t, "keys.json", jwksOf(jwkOf(key.Public(), claimed{"kid": "old"})))
	p, _, _ := startSigned(t, "jwt,jwks="+path)
	writeFile(t, path, jwksOf(jwkOf(key.Public(), claimed{"kid": "new"})))
	p.look()
	for kid, want := range map[string]error{"old": ErrInvalid, "new": nil} {
		_, err := p.Read(forge(t, jwt.SigningMethodEdDSA, key, claimed{"kid": kid}, claimed{"username": "a", "exp": 1_900_000_000}))
		require.ErrorIs(t, err, want, kid)
	}
}
