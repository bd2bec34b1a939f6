package token

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A file of public keys that ends inside its second block is accepted at the start only.
func TestReload_RefusesACutBundle(t *testing.T) {
	first, second := pkix1(newEd(t)), pkix1(newEd(t))
	path := writeFile(t, "pub", slices.Concat(first, second, []byte("# -----BEGIN PUBLIC KEY-----\n")))
	config := must(Parse("jwt,sign-method=EdDSA,pub-key=" + path))
	whole := must(config.load(config.read()))
	for _, n := range []int{3, 15, 50, len(second) - 3} {
		writeFile(t, path, slices.Concat(first, second[:n]))
		now, failures := config.reload(config.read(), whole)
		require.ErrorContains(t, errors.Join(failures...), path+": it is damaged")
		require.Len(t, now.keySet().keys, 2)
		now, failures = config.reload(config.read(), must(config.load(config.read())))
		require.Empty(t, failures, "the file was cut at the start")
		require.Len(t, now.keySet().keys, 1)
	}
}

func TestLoad_IgnoresByteOrderMarks(t *testing.T) {
	bom, signer := []byte("\ufeff"), newEd(t)
	public := writeFile(t, "pub", slices.Concat(bom, pkix1(newEd(t)), bom, pkix1(signer)))
	private := writeFile(t, "key", slices.Concat(bom, pkcs8(signer)))
	set := writeFile(t, "jwks", slices.Concat(bom, jwksOf(jwkOf(newEd(t).Public(), nil))))
	config := must(Parse("jwt,sign-method=EdDSA,pub-key=" + public + ",priv-key=" + private + ",jwks=" + set))
	loaded, err := config.load(config.read())
	require.NoError(t, err)
	require.Len(t, loaded.keySet().keys, 3)
	config = must(Parse("jwt,sign-method=HS256,priv-key=" + writeFile(t, "secret", slices.Concat(bom, pkix1(signer)))))
	_, err = config.load(config.read())
	require.ErrorContains(t, err, "it holds a PUBLIC KEY")
}

func TestLoad_ReadsPublicKeysAfterACertificate(t *testing.T) {
	path := writeFile(t, "pub", slices.Concat(certificate(newEd(t)), certificate(newEd(t)), pkcs8(newEd(t)), pkix1(newEd(t))))
	p, _, logs := startSigned(t, "jwt,sign-method=EdDSA,pub-key="+path)
	require.Len(t, must(p.config.load(p.config.read())).keySet().keys, 2)
	require.Equal(t, 1, logs.FilterMessageSnippet("ignoring certificates after the first one").Len())
}

// cat joins two blocks into one damaged block if the first file has no line end.
func TestLoad_ReportsJoinedBlocks(t *testing.T) {
	joined := slices.Concat(bytes.TrimSpace(pkix1(newEd(t))), pkix1(newEd(t)))
	config := must(Parse("jwt,sign-method=EdDSA,pub-key=" + writeFile(t, "pub", joined)))
	_, err := config.load(config.read())
	require.ErrorContains(t, err, "lacks a line end")

	_, _, logs := startSigned(t, "jwt,sign-method=EdDSA,pub-key="+writeFile(t, "pub", slices.Concat(pkix1(newEd(t)), joined)))
	require.Equal(t, 1, logs.FilterMessageSnippet("ignoring a PEM block").Len())
}

func TestLoad_NamesTheDefectOfAKeySet(t *testing.T) {
	for content, want := range map[string]string{
		"{\"keys\": [\n{},\n]}":            "invalid JSON in line 3",
		`{"kty": "OKP", "crv": "Ed25519"}`: `expected {"keys": [...]}`,
		`[{"kty": "OKP"}]`:                 `expected {"keys": [...]}`,
	} {
		config := must(Parse("jwt,sign-method=EdDSA,jwks=" + writeFile(t, "jwks", []byte(content))))
		_, err := config.load(config.read())
		require.ErrorContains(t, err, want)
	}
}
