package server

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"etcd.alt/internal/auth/token"
	"etcd.alt/test/member"
)

// hang blocks each open of a file, as a file system that hangs does, until release is called. It takes a write lease,
// which the kernel breaks after 45 s by default.
func hang(t *testing.T, path string) (release func()) {
	t.Helper()
	file, err := os.Open(path)
	require.NoError(t, err)
	release = func() { file.Close() }
	t.Cleanup(release)
	require.Eventually(t, func() bool {
		_, err = unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
		return err != unix.EAGAIN // the member has the file open
	}, time.Minute, time.Millisecond)
	if err == unix.EINVAL {
		t.Skip("the file system has no leases")
	}
	require.NoError(t, err)
	return release
}

func TestTokenKeys_AFileThatHangsIsLoggedAndDoesNotBlockClose(t *testing.T) {
	t.Parallel() // the test mostly waits
	c, path := testConfig(t), filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(path, []byte("a secret of thirty-two bytes, ok"), 0o600))
	var err error
	c.AuthToken, err = token.Parse("jwt,sign-method=HS256,priv-key=" + path)
	require.NoError(t, err)
	core, logs := observer.New(zap.InfoLevel)
	logged := func(text string) {
		t.Helper()
		require.Eventually(t, func() bool { return logs.FilterMessageSnippet(text).Len() == 1 }, 30*time.Second, 10*time.Millisecond, text)
	}
	m, err := Start(t.Context(), c, zap.New(core))
	require.NoError(t, err)
	defer m.Close()

	release := hang(t, path)
	logged("timed out reading token keys")
	require.ErrorContains(t, m.Close(), "a key file of --auth-token has not answered")
	c.AuthToken = Default().AuthToken
	putKeys(t, start(t, c), "a") // the data directory is not locked
	release()
	logged("finished reading token keys")
}

func TestTLS_NewConnectionsAreServedWhileAFileHangs(t *testing.T) {
	t.Parallel() // the test mostly waits
	c, url := testConfig(t), "https://"+member.FreeAddress(t)
	c.ClientCertFile, c.ClientKeyFile = member.Certificate(t)
	c.ListenClientURLs = mustURLs(url)
	core, logs := observer.New(zap.ErrorLevel)
	m, err := Start(t.Context(), c, zap.New(core))
	require.NoError(t, err)
	defer m.Close()

	require.NoError(t, os.Chtimes(c.ClientKeyFile, time.Time{}, time.Now().Add(-time.Hour))) // the next handshake reads the file
	defer hang(t, c.ClientKeyFile)()
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: trusting(t, c.ClientCertFile), DisableKeepAlives: true}}
	for range 3 {
		res, err := client.Get(url + "/version")
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusOK, res.StatusCode)
	}
	require.Equal(t, 1, logs.FilterMessageSnippet("timed out reading TLS files").Len())
	require.NoError(t, m.Close())
}
