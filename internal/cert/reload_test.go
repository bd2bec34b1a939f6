package cert

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

func contentOf(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return content
}

// A bundle or a chain that ends inside its second block does not replace the whole one.
func TestReload_RefusesACutBundle(t *testing.T) {
	ca, other := newAuthority(t, "ca"), newAuthority(t, "other")
	files := ca.issue("server")
	second := contentOf(t, other.path("ca"))
	for _, path := range []string{files.CA, files.Cert} {
		first := contentOf(t, path)
		require.NoError(t, os.WriteFile(path, slices.Concat(first, second), 0o600))
		core, logs := observer.New(zap.InfoLevel)
		f, err := follow(files, nil, zap.New(core))
		require.NoError(t, err)
		for _, n := range []int{100, 3, 15, len(second) - 3} {
			require.NoError(t, os.WriteFile(path, slices.Concat(first, second[:n]), 0o600))
			_, generation := f.now()
			require.Zero(t, generation, "%s with %d bytes of the second block", path, n)
		}
		require.Equal(t, []string{"failed to load changed TLS files; keeping the previous ones"}, messages(logs))

		require.NoError(t, os.WriteFile(path, slices.Concat(first, []byte("# -----BEGIN CERTIFICATE-----\n")), 0o600))
		_, generation := f.now()
		require.Equal(t, 1, generation, "a comment is not a block")
	}
}

// A cut bundle is accepted at the start, and does not prevent the reload of other files.
func TestReload_KeepsABundleThatWasCutAtTheStart(t *testing.T) {
	ca := newAuthority(t, "ca")
	files := ca.issue("server")
	whole := contentOf(t, files.CA)
	require.NoError(t, os.WriteFile(files.CA, slices.Concat(whole, whole[:100]), 0o600))
	f, err := follow(files, nil, nil)
	require.NoError(t, err)
	ca.issue("server")
	_, generation := f.now()
	require.Equal(t, 1, generation)
}

// A named pipe is read at the start only. The other files are still reloaded.
func TestReload_DoesNotOpenAPipe(t *testing.T) {
	ca, other := newAuthority(t, "ca"), newAuthority(t, "other")
	files := ca.issue("server")
	key := contentOf(t, files.Key)
	files.Key = ca.path("pipe")
	require.NoError(t, syscall.Mkfifo(files.Key, 0o600))
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(files.Key, key, 0o600) }()
	core, logs := observer.New(zap.InfoLevel)
	f, err := follow(files, nil, zap.New(core))
	require.NoError(t, err)
	require.NoError(t, <-written)
	generation := func() int {
		done := make(chan int, 1)
		go func() { _, g := f.now(); done <- g }()
		select {
		case g := <-done:
			return g
		case <-time.After(10 * time.Second):
			require.FailNow(t, "the reload blocks")
			return 0
		}
	}
	require.Zero(t, generation())
	require.NoError(t, os.Rename(other.path("ca"), files.CA))
	require.Equal(t, 1, generation())

	require.NoError(t, os.Remove(files.CA))
	require.NoError(t, syscall.Mkfifo(files.CA, 0o600))
	require.Equal(t, 1, generation(), "a pipe does not replace a regular file")
	require.Equal(t, []string{"reloaded TLS files", "failed to load changed TLS files; keeping the previous ones"}, messages(logs))
}

// A CRL that expires while it is in use causes one warning. So does the next CRL.
func TestCRL_WarnsWhenItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newAuthority(t, "ca")
		files := ca.issueAs("server", func(c *x509.Certificate) { c.NotAfter = time.Now().AddDate(1, 0, 0) })
		files.CRL = ca.revoke(1)
		core, logs := observer.New(zap.WarnLevel)
		f, err := follow(files, nil, zap.New(core))
		require.NoError(t, err)
		for round := range 2 {
			f.now()
			require.Equal(t, round, logs.Len())
			time.Sleep(2 * time.Hour)
			f.now()
			f.now()
			require.Equal(t, round+1, logs.FilterMessage("the CRL has expired and is still in use").Len())
			ca.write("new", crlBlock, ca.list(func(*x509.RevocationList) {}, 2))
			require.NoError(t, os.Rename(ca.path("new"), files.CRL))
		}
	})
}

func TestCertificate_WarnsWhenItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newAuthority(t, "ca")
		core, logs := observer.New(zap.WarnLevel)
		f, err := follow(ca.issue("server"), nil, zap.New(core))
		require.NoError(t, err)
		for round := range 2 {
			f.now()
			require.Equal(t, round, logs.Len())
			time.Sleep(2 * time.Hour)
			f.now()
			f.now()
			require.Equal(t, round+1, logs.FilterMessage("the certificate has expired and is still in use").Len())
			ca.issue("server")
			time.Sleep(rereadAfter)
		}
	})
}

func TestCertificate_WarnsIfItIsNotValidYet(t *testing.T) {
	files := newAuthority(t, "ca").issueAs("server", func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) })
	core, logs := observer.New(zap.WarnLevel)
	f, err := follow(files, nil, zap.New(core))
	require.NoError(t, err)
	f.now()
	require.Equal(t, []string{"the certificate is not valid yet and is already in use"}, messages(logs))
}

func TestKey_IsRefusedIfItIsEncrypted(t *testing.T) {
	ca := newAuthority(t, "ca")
	files := ca.issue("server")
	ca.write("server.key", "ENCRYPTED PRIVATE KEY", []byte("x"))
	_, err := follow(files, nil, nil)
	require.ErrorContains(t, err, "--key-file "+files.Key+": it is encrypted")
}

func TestReload_ADamagedFileHoldsBackNoRevocation(t *testing.T) {
	for _, name := range []string{"server.crt", "server.key", "ca"} {
		t.Run(name, func(t *testing.T) {
			ca := newAuthority(t, "ca")
			user, files := ca.issue("user"), ca.issue("server")
			files.CRL = ca.revoke()
			user.CA = ca.path("copy")
			require.NoError(t, os.WriteFile(user.CA, contentOf(t, files.CA), 0o600))
			server, err := NewServer(ServerOptions{Files: files})
			require.NoError(t, err)
			client, err := NewClient(ClientOptions{Files: user})
			require.NoError(t, err)

			require.NoError(t, os.WriteFile(ca.path(name), []byte("damage"), 0o600))
			_, err = shake(t, server.Config(), client.Config())
			require.NoError(t, err, "the previous contents stay in force")
			ca.revoke(serialOf(t, user))
			_, err = shake(t, server.Config(), client.Config())
			require.ErrorContains(t, err, "tls: bad certificate")
		})
	}
}

func TestReload_ADamagedCRLHoldsBackOnlyTheAuthorities(t *testing.T) {
	ca, other := newAuthority(t, "ca"), newAuthority(t, "other")
	files := ca.issue("server")
	files.CRL = ca.revoke()
	f, err := follow(files, nil, nil)
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(files.CRL, []byte("damage"), 0o600))
	require.NoError(t, os.WriteFile(files.CA, slices.Concat(contentOf(t, files.CA), contentOf(t, other.path("ca"))), 0o600))
	renewed := serialOf(t, ca.issue("server"))
	m, _ := f.now()
	require.Equal(t, renewed, m.pair.Leaf.SerialNumber.Int64())
	require.Len(t, m.authorities, 1)

	ca.revoke()
	m, _ = f.now()
	require.Len(t, m.authorities, 2)
}

func TestReload_KeepsTheListOfACAThatIsStillTrusted(t *testing.T) {
	ca, next := newAuthority(t, "ca"), newAuthority(t, "next")
	files := ca.issue("server")
	files.CRL = ca.revoke(4711)
	f, err := follow(files, nil, nil)
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(files.CA, []byte("damage"), 0o600))
	require.NoError(t, os.WriteFile(files.CRL, contentOf(t, next.revoke()), 0o600))
	_, generation := f.now()
	require.Zero(t, generation)

	require.NoError(t, os.WriteFile(files.CA, contentOf(t, next.path("ca")), 0o600))
	m, _ := f.now()
	require.Equal(t, "next", m.crl.lists[0].common)
}

func TestReload_KeepsTheListOfACAWithTheSameName(t *testing.T) {
	ca, next := newAuthority(t, "ca"), newAuthority(t, "ca")
	user, files := ca.issue("user"), next.issue("server")
	user.CA = next.path("copy")
	require.NoError(t, os.WriteFile(user.CA, contentOf(t, files.CA), 0o600))
	require.NoError(t, os.WriteFile(files.CA, slices.Concat(contentOf(t, files.CA), contentOf(t, ca.path("ca"))), 0o600))
	files.CRL = next.revoke()
	require.NoError(t, os.WriteFile(files.CRL, slices.Concat(contentOf(t, files.CRL), contentOf(t, ca.revoke(serialOf(t, user)))), 0o600))
	server, err := NewServer(ServerOptions{Files: files})
	require.NoError(t, err)
	client, err := NewClient(ClientOptions{Files: user})
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(files.CA, []byte("damage"), 0o600))
	next.revoke()
	_, err = shake(t, server.Config(), client.Config())
	require.ErrorContains(t, err, "tls: bad certificate")
}

func TestReload_ParsesNoUnchangedCRL(t *testing.T) {
	ca := newAuthority(t, "ca")
	files := ca.issue("server")
	files.CRL = ca.revoke(4711)
	before, err := files.load(material{})
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(files.Key, []byte("damage"), 0o600))
	after, err := files.load(*before)
	require.Error(t, err)
	require.Same(t, before.crl, after.crl)

	require.NoError(t, os.WriteFile(files.CA, contentOf(t, newAuthority(t, "ca").path("ca")), 0o600))
	_, err = files.load(*before)
	require.ErrorContains(t, err, "is not signed by that CA", "other authorities check the list again")
}

func TestReload_ParsesARefusedCRLOnce(t *testing.T) {
	ca, successor := newAuthority(t, "ca"), newAuthority(t, "ca")
	files := ca.issue("server")
	files.CRL = ca.revoke(4711)
	f, err := follow(files, nil, nil)
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(files.CRL, contentOf(t, successor.revoke(4712)), 0o600))
	f.now()
	first := f.mu.refused
	require.ErrorContains(t, first.err, "is not signed by that CA")
	_, generation := f.now()
	require.Same(t, first, f.mu.refused)
	require.Zero(t, generation)

	require.NoError(t, os.WriteFile(files.CA, contentOf(t, successor.path("ca")), 0o600))
	_, generation = f.now()
	require.Equal(t, 1, generation, "other authorities check the list again")
	require.Nil(t, f.mu.refused)
}

// Reproducible builds give all files the same time.
func TestReload_FindsAChangeWithTheSameTimeAndSize(t *testing.T) {
	files := newAuthority(t, "ca").issue("server")
	overwrite := func(ca []byte) {
		require.NoError(t, os.WriteFile(files.CA, fmt.Appendf(nil, "%-4096s", ca), 0o600))
		for _, path := range files.paths() {
			require.NoError(t, os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0)))
		}
	}
	overwrite(contentOf(t, files.CA))
	f, err := follow(files, nil, nil)
	require.NoError(t, err)
	overwrite(contentOf(t, newAuthority(t, "other").issue("server").CA))
	f.mu.readAt = f.mu.readAt.Add(-rereadAfter)
	_, generation := f.now()
	require.Equal(t, 1, generation)
}

// A logger that blocks during a reload stands for a file system that hangs. synctest also checks that no goroutine is left.
func TestFollower_UsesThePreviousFilesWhileACheckHangs(t *testing.T) {
	files, other := newAuthority(t, "ca").issue("server"), newAuthority(t, "other").issue("server")
	synctest.Test(t, func(t *testing.T) {
		answer := make(chan struct{})
		core, logs := observer.New(zap.InfoLevel)
		f, err := follow(files, nil, zap.New(core, zap.Hooks(func(e zapcore.Entry) error {
			if e.Message == "reloaded TLS files" {
				<-answer
			}
			return nil
		})))
		require.NoError(t, err)
		require.NoError(t, os.Rename(other.CA, files.CA))
		began := time.Now()
		go f.now()
		synctest.Wait()
		for range 10 {
			_, generation := f.now()
			require.Zero(t, generation)
		}
		require.Equal(t, checkTimeout, time.Since(began), "later handshakes do not wait")

		synctest.Wait()
		close(answer)
		synctest.Wait()
		require.Equal(t, 1, logs.FilterMessageSnippet("timed out").Len())
		_, generation := f.now()
		require.Equal(t, 1, generation)
	})
}

func TestBundle_AnInvalidAuthorityIsLogged(t *testing.T) {
	ca, other := newAuthority(t, "ca"), newAuthority(t, "other")
	files := ca.issue("server")
	first, second := contentOf(t, files.CA), contentOf(t, other.path("ca"))
	for want, rest := range map[string][]byte{
		"certificate 2: x509: ":    bytes.Join(slices.Delete(bytes.Split(second, []byte("\n")), 2, 3), []byte("\n")),
		"is incomplete or damaged": second[:100],
	} {
		require.NoError(t, os.WriteFile(files.CA, slices.Concat(first, rest), 0o600))
		core, logs := observer.New(zap.InfoLevel)
		f, err := follow(files, nil, zap.New(core))
		require.NoError(t, err)
		f.now()
		require.Equal(t, []string{"ignoring an invalid certificate in the CA file"}, messages(logs))
		require.Contains(t, logs.All()[0].ContextMap()["error"], want)
	}
}

func TestBundle_AcceptsTheOlderLabel(t *testing.T) {
	all, ignored := certificates(bytes.ReplaceAll(contentOf(t, newAuthority(t, "ca").path("ca")), []byte(" CERTIFICATE-"), []byte(" X509 CERTIFICATE-")))
	require.NoError(t, ignored)
	require.Len(t, all, 1)
}

func TestFiles_AKeyInsteadOfItsPathIsNotPrinted(t *testing.T) {
	files := newAuthority(t, "ca").issue("server")
	files.Key = string(contentOf(t, files.Key))
	_, err := follow(files, nil, nil)
	require.EqualError(t, err, "--key-file: "+ErrNotAPath.Error())
}
