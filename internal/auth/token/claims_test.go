package token

import (
	"testing"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"
)

// A malformed time does not count as a missing one. With ttl=never, both claims are optional.
func TestClaims_TimesMustBeNumbers(t *testing.T) {
	key := newEd(t)
	_, public := keyFiles(t, key)
	p, _, _ := start(t, "jwt,sign-method=EdDSA,ttl=never,pub-key="+public)
	_, err := p.Read(forge(t, jwt.SigningMethodEdDSA, key, nil, claimed{"username": "a"}))
	require.NoError(t, err)
	for _, name := range []string{"nbf", "exp"} {
		_, err := p.Read(forge(t, jwt.SigningMethodEdDSA, key, nil, claimed{"username": "a", name: "1900000000"}))
		require.ErrorIs(t, err, ErrInvalid, name)
	}
}

// The option check-revision=false applies only to tokens without a fingerprint.
func TestClaims_RevisionIsAlwaysCheckedWithAFingerprint(t *testing.T) {
	private, _ := keyFiles(t, newEd(t))
	p, _, _ := start(t, "jwt,sign-method=EdDSA,check-revision=false,priv-key="+private)
	read, account := must(p.Read(must(p.Issue(alice)))), alice.account()
	require.True(t, read.Vouches(account))
	require.True(t, read.HasCheckedRevision())
	account.Changed++
	require.Equal(t, outdated, read.Mismatch(account))
}
