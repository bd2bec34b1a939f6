package cert

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A CRL could not be opened at first: there was no file descriptor left, or root ran "mv"
// before "chown", which changes neither size nor time. It is used as soon as it can be read,
// without a change of the file.
func TestCRL_IsReadAfterAFailedOpen(t *testing.T) {
	ca := newAuthority(t, "ca")
	bad := ca.issue("bad")
	files := ca.issue("server")
	files.CRL = ca.revoke(4711)
	long := time.Now().Add(-time.Hour)
	require.NoError(t, os.Chtimes(files.CRL, long, long.Add(-time.Minute)))
	server, err := NewServer(ServerOptions{Files: files})
	require.NoError(t, err)
	client, err := NewClient(ClientOptions{Files: bad})
	require.NoError(t, err)
	_, err = shake(t, server.Config(), client.Config())
	require.NoError(t, err)

	// It was written a while ago, and is renamed into its place.
	ca.write("new", crlBlock, ca.list(func(*x509.RevocationList) {}, 4711, serialOf(t, bad)))
	require.NoError(t, os.Chtimes(ca.path("new"), long, long))
	for _, f := range []string{files.Cert, files.Key, files.CA} {
		require.NoError(t, os.Chtimes(f, long, long))
	}
	server.files.now() // the times of the files are known
	require.NoError(t, os.Rename(ca.path("new"), files.CRL))

	var before syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 0, Max: before.Max}))
	server.files.now() // a handshake happens at a bad time
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before))

	_, err = shake(t, server.Config(), client.Config())
	require.ErrorContains(t, err, "bad certificate", "the CRL is readable, and has been for as long as the server runs")
}

// An intermediate CA has a new key under its old name, and a CRL for each key. A certificate is
// checked against the CRL of the key that has signed it.
func TestCRL_OfAnIntermediateWithTwoKeys(t *testing.T) {
	root := newAuthority(t, "root")
	var lists []byte
	var own Files
	for i := range int64(2) {
		middle := newAuthority(t, "middle")
		tmpl := *middle.cert
		tmpl.SerialNumber, tmpl.SubjectKeyId, tmpl.AuthorityKeyId = big.NewInt(77+i), nil, nil
		der, err := x509.CreateCertificate(rand.Reader, &tmpl, root.cert, middle.key.Public(), root.key)
		require.NoError(t, err)
		middle.cert, err = x509.ParseCertificate(der)
		require.NoError(t, err)
		own = middle.issue("client")
		leaf, err := os.ReadFile(own.Cert)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(own.Cert, slices.Concat(leaf, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), 0o600))
		own.CA = root.path("ca")
		lists = append(lists, pem.EncodeToMemory(&pem.Block{Type: crlBlock, Bytes: middle.list(func(*x509.RevocationList) {}, 9999)})...)
	}
	files := root.issue("server")
	files.CRL = root.path("both")
	require.NoError(t, os.WriteFile(files.CRL, lists, 0o600))
	server, err := NewServer(ServerOptions{Files: files})
	require.NoError(t, err)
	client, err := NewClient(ClientOptions{Files: own})
	require.NoError(t, err)
	_, err = shake(t, server.Config(), client.Config())
	require.NoError(t, err)
}

func TestSelfSigned_KeepsFilesThatItCannotRead(t *testing.T) {
	s := &SelfSigned{Dir: t.TempDir(), Hosts: []string{"localhost"}, Years: 1, Setting: "--auto-tls"}
	cert, key := s.paths()
	require.NoError(t, os.Symlink(cert, cert)) // a loop, so that reads fail for root, too
	require.ErrorContains(t, s.ensure(time.Now()), "--auto-tls: open "+cert)
	require.NoFileExists(t, key)
}
