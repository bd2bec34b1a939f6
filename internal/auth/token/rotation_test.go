package token

import (
	"crypto/ed25519"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"
)

// The steps of docs/auth.md for a new secret. Two members take each step one after the other, and
// accept each other's tokens all the time.
func TestSecrets_AreReplacedWithoutARefusedToken(t *testing.T) {
	before, after := []byte("a secret of thirty-two bytes, ok"), []byte("another secret, as long as that.")
	type member struct {
		*signed
		app, old, next string
	}
	var members []member
	for range 2 {
		m := member{app: writeFile(t, "app", before), old: writeFile(t, "old", before), next: writeFile(t, "next", before)}
		m.signed, _, _ = startSigned(t, "jwt,sign-method=HS256,priv-key="+m.app+",other-secret="+m.old+",other-secret="+m.next)
		members = append(members, m)
	}
	first := must(members[0].Issue(alice))
	accepted := func(text string) {
		t.Helper()
		for _, m := range members {
			_, err := m.Read(text)
			require.NoError(t, err)
		}
	}
	for _, step := range []func(m member) string{
		func(m member) string { return m.next },
		func(m member) string { return m.app },
	} {
		for _, m := range members {
			writeFile(t, step(m), after)
			m.look()
			accepted(first)
			for _, issuer := range members {
				accepted(must(issuer.Issue(alice)))
			}
		}
	}
	for _, m := range members {
		writeFile(t, m.old, after)
		m.look()
		_, err := m.Read(first)
		require.ErrorIs(t, err, ErrInvalid)
		accepted(must(m.Issue(alice)))
	}
}

func TestKeys_AreReplacedBesideADamagedFile(t *testing.T) {
	stolen, next, other := newEd(t), newEd(t), newEd(t)
	for option, content := range map[string][]byte{"jwks": jwksOf(jwkOf(other.Public(), nil)), "pub-key": pkix1(other)} {
		public, private, third := writeFile(t, "pub", pkix1(stolen)), writeFile(t, "key", pkcs8(stolen)), writeFile(t, "third", content)
		p, _, _ := startSigned(t, "jwt,sign-method=EdDSA,pub-key="+public+",priv-key="+private+","+option+"="+third)
		first := must(p.Issue(alice))

		writeFile(t, third, nil)
		writeFile(t, public, pkix1(next))
		writeFile(t, private, pkcs8(next))
		p.look()
		_, err := p.Read(first)
		require.ErrorIs(t, err, ErrInvalid, option)
		require.Len(t, p.set.Load().keys, 2, "the damaged file keeps its key")

		writeFile(t, public, pkix1(stolen))
		writeFile(t, private, pkcs8(stolen))
		writeFile(t, third, content)
		p.look()
		_, err = p.Read(first)
		require.NoError(t, err, "all files are as at the start")
	}
}

func TestSecrets_AreReplacedBesideADeletedFile(t *testing.T) {
	app, other := writeFile(t, "app", []byte("a secret that was stolen")), writeFile(t, "other", []byte("a secret that stays"))
	p, _, _ := startSigned(t, "jwt,sign-method=HS256,priv-key="+app+",other-secret="+other)
	first := must(p.Issue(alice))
	require.NoError(t, os.Remove(other))
	writeFile(t, app, []byte("a secret that is new"))
	p.look()
	_, err := p.Read(first)
	require.ErrorIs(t, err, ErrInvalid)
}

func TestKeys_ARepairedFileMustStayWhole(t *testing.T) {
	whole := slices.Concat(pkix1(newEd(t)), pkix1(newEd(t)))
	path := writeFile(t, "pub", slices.Concat(whole, whole[:50]))
	p, _, _ := startSigned(t, "jwt,sign-method=EdDSA,pub-key="+path)
	for _, content := range [][]byte{whole, whole[:len(whole)-50]} {
		writeFile(t, path, content)
		p.look()
		require.Len(t, p.set.Load().keys, 2)
	}
}

// A waiting call may hold its token during all steps of a rotation. The last step withdraws the token.
func TestKeys_RemovalWithdrawsATokenFromBeforeARotation(t *testing.T) {
	old, next := newEd(t), newEd(t)
	private, public := keyFiles(t, old)
	p, _, _ := startSigned(t, "jwt,sign-method=EdDSA,priv-key="+private+",pub-key="+public)
	held := must(p.Read(must(p.Issue(alice))))

	writeFile(t, public, slices.Concat(pkix1(next), pkix1(old)))
	p.look()
	writeFile(t, private, pkcs8(next))
	p.look()
	require.False(t, held.Withdrawn())
	require.Empty(t, p.KeyRemovals())

	writeFile(t, public, pkix1(next))
	p.look()
	require.True(t, held.Withdrawn())
	require.Len(t, p.KeyRemovals(), 1)
	select {
	case <-held.KeyRemoved():
	default:
		t.Error("the channel of KeyRemoved is open")
	}
}

// interrupted is a signing method that calls before at the start of each verification.
type interrupted struct {
	jwt.SigningMethod
	before func()
}

func (m interrupted) Verify(text string, signature []byte, key any) error {
	m.before()
	return m.SigningMethod.Verify(text, signature, key)
}

// If the keys are reloaded while a signature is verified, the new keys decide.
func TestRead_UsesKeysThatAreLoadedDuringTheVerification(t *testing.T) {
	old, next := newEd(t), newEd(t)
	text := forge(t, jwt.SigningMethodEdDSA, old, nil, claimed{"username": "a", "exp": 1_900_000_000})
	for want, content := range map[error][]byte{nil: slices.Concat(pkix1(next), pkix1(old)), ErrInvalid: pkix1(next)} {
		public := writeFile(t, "pub", pkix1(old))
		p, _, _ := startSigned(t, "jwt,sign-method=EdDSA,pub-key="+public)
		p.Close() // only the test reloads the keys
		p.set.Load().keys[0].method = interrupted{jwt.SigningMethodEdDSA, func() {
			writeFile(t, public, content)
			p.look()
		}}
		_, err := p.Read(text)
		require.ErrorIs(t, err, want)
	}
}

// A file has another key for a moment, while the member loads the files. That key must not stay.
func TestKeys_FollowAFileThatIsRestoredAfterAReload(t *testing.T) {
	lasting, passing := newEd(t), newEd(t)
	first, second := writeFile(t, "first", pkix1(newEd(t))), writeFile(t, "second", pkix1(lasting))
	p, _, _ := startSigned(t, "jwt,sign-method=EdDSA,pub-key="+first+",pub-key="+second)
	p.Close() // only the test reloads the keys

	// The method is looked up when the first file is parsed.
	replace := sync.OnceFunc(func() { writeFile(t, second, pkix1(passing)) })
	jwt.RegisterSigningMethod(t.Name(), func() jwt.SigningMethod { replace(); return jwt.SigningMethodEdDSA })
	p.config.SignMethod = t.Name()
	writeFile(t, first, pkix1(newEd(t)))
	p.look()
	writeFile(t, second, pkix1(lasting))
	p.look()
	require.False(t, accepts(t, p, passing))
	require.True(t, accepts(t, p, lasting))
}

// accepts reports whether p accepts a token that was signed with an Ed25519 key.
func accepts(t *testing.T, p *signed, key any) bool {
	_, err := p.Read(forge(t, jwt.SigningMethodEdDSA, key, nil, claimed{"username": "a", "exp": 1_900_000_000}))
	return err == nil
}

// One file gains more keys than there is room for. That must not prevent the removal of a key from another file.
func TestKeys_AreRemovedBesideAFileWithTooManyKeys(t *testing.T) {
	content := func(option string, keys ...ed25519.PrivateKey) (data []byte) {
		var entries []claimed
		for _, k := range keys {
			data, entries = append(data, pkix1(k)...), append(entries, jwkOf(k.Public(), nil))
		}
		if option == "jwks" {
			return jwksOf(entries...)
		}
		return data
	}
	stolen, next, kept := newEd(t), newEd(t), newEd(t)
	var many []ed25519.PrivateKey
	for range maxKeys {
		many = append(many, newEd(t))
	}
	for _, options := range [][2]string{{"pub-key", "jwks"}, {"jwks", "pub-key"}, {"pub-key", "pub-key"}} {
		shrinks, grows := options[0], options[1]
		small, large := writeFile(t, "small", content(shrinks, stolen, next)), writeFile(t, "large", content(grows, kept))
		p, _, logs := startSigned(t, "jwt,sign-method=EdDSA,"+shrinks+"="+small+","+grows+"="+large)
		writeFile(t, large, content(grows, many...))
		writeFile(t, small, content(shrinks, next))
		p.look()
		require.False(t, accepts(t, p, stolen), options)
		require.True(t, accepts(t, p, next), options)
		require.True(t, accepts(t, p, kept), options)
		require.Len(t, p.set.Load().keys, 2, options)
		require.NotZero(t, logs.FilterMessageSnippet("failed to load changed token keys").Len(), options)
	}
}

// The public key of a new signer is in a file that has no room, so the previous pair stays.
func TestKeys_KeepTheSignerIfTheNewPublicKeyHasNoRoom(t *testing.T) {
	old, next := newEd(t), newEd(t)
	var entries []claimed
	for range maxKeys - 1 {
		entries = append(entries, jwkOf(newEd(t).Public(), nil))
	}
	private, public := keyFiles(t, old)
	p, _, _ := startSigned(t, "jwt,sign-method=EdDSA,priv-key="+private+",pub-key="+public+",jwks="+writeFile(t, "jwks", jwksOf(entries...)))
	p.Close() // only the test reloads the keys
	writeFile(t, public, slices.Concat(pkix1(next), pkix1(old)))
	writeFile(t, private, pkcs8(next))
	p.look()
	require.Len(t, p.set.Load().keys, maxKeys)
	require.False(t, accepts(t, p, next))
	_, err := p.Read(must(p.Issue(alice)))
	require.NoError(t, err)
}
