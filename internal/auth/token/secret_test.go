package token

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A short secret can be guessed: the bytes of the file are the key of HS512.
func TestSecret_RefusesAShortOne(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(path, []byte("\n"), 0o600))
	c, err := Parse("jwt,sign-method=HS512,priv-key=" + path)
	require.NoError(t, err)
	p, err := New(Options{Config: c})
	if err == nil {
		p.Close()
	}
	require.Error(t, err)
}

// Anyone may know a public key. If it were a secret for HS256, anyone could make tokens.
func TestSecret_RefusesPublicKeys(t *testing.T) {
	r, e := newRSA(t, 1024), newEd(t)
	der, _ := pem.Decode(certificate(e))
	for name, data := range map[string][]byte{
		"PEM":                   pkix1(r),
		"PEM after a curve":     append(pemOf("EC PARAMETERS", []byte{6, 8, 42, 134, 72, 206, 61, 3, 1, 7}), pkix1(e)...),
		"certificate":           certificate(e),
		"DER":                   must(x509.MarshalPKIXPublicKey(e.Public())),
		"PKCS#1":                x509.MarshalPKCS1PublicKey(&r.PublicKey),
		"DER of certificate":    der.Bytes,
		"JSON web key set":      jwksOf(jwkOf(e.Public(), nil), jwkOf(r.Public(), nil)),
		"JSON web key set, RSA": jwksOf(jwkOf(r.Public(), nil)),
		"OpenSSH":               []byte("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA== ops@example.com\n"),
		"OpenSSH, EC":           []byte("ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTY= ops@example.com\n"),
	} {
		c, err := Parse("jwt,sign-method=HS256,priv-key=" + writeFile(t, "secret", data))
		require.NoError(t, err)
		p, err := New(Options{Config: c})
		if err == nil {
			p.Close()
		}
		require.ErrorContains(t, err, "which is no secret", name)
	}
}

func TestSecret_RefusesWhiteSpace(t *testing.T) {
	config := must(Parse("jwt,sign-method=HS256,priv-key=" + writeFile(t, "secret", []byte(strings.Repeat(" ", 40)+"\n"))))
	_, err := config.load(config.read())
	require.ErrorContains(t, err, "only white space")
}
