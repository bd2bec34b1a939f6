package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/internal/peer"
	"etcd.alt/internal/utl"
)

// saveKeys returns the path of a snapshot with the given keys.
func saveKeys(t *testing.T, keys ...string) string {
	t.Helper()
	m := start(t, testConfig(t))
	putKeys(t, m, keys...)
	snapshot, err := m.state.Backup(t.Context())
	require.NoError(t, err)
	var b bytes.Buffer
	_, err = snapshot.WriteTo(&b)
	require.NoError(t, err)
	require.NoError(t, snapshot.Close())
	require.NoError(t, m.Close())
	path := filepath.Join(t.TempDir(), "backup.db")
	require.NoError(t, os.WriteFile(path, b.Bytes(), 0o600))
	return path
}

// restoreInto makes the data directories of members from a snapshot.
func restoreInto(t *testing.T, snapshot string, configs ...*Config) {
	t.Helper()
	for _, c := range configs {
		var log bytes.Buffer
		status := utl.Main([]string{
			"snapshot", "restore", snapshot, "--data-dir", c.DataDir, "--name", c.Name, "--initial-cluster", c.InitialCluster,
			"--initial-cluster-token", c.InitialClusterToken, "--initial-advertise-peer-urls", c.InitialAdvertisePeerURLs[0].String(),
		}, io.Discard, &log)
		require.Zero(t, status, log.String())
	}
}

// startInBackground returns a channel with the result of Start. The member ends with the test.
func startInBackground(t *testing.T, c *Config, logger *zap.Logger) <-chan error {
	t.Helper()
	result, ended := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(ended)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		m, err := Start(ctx, c, logger)
		if result <- err; err == nil {
			<-t.Context().Done()
			m.Close()
		}
	}()
	t.Cleanup(func() { <-ended })
	return result
}

func TestRestore_AMemberWithAnotherSnapshotDoesNotServe(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 3)
	restoreInto(t, saveKeys(t, "a"), configs[:2]...)
	restoreInto(t, saveKeys(t, "a", "b", "c", "d", "e", "f", "g", "h"), configs[2])
	members := startAll(t, configs[:2])
	for range 2 {
		require.ErrorIs(t, <-startInBackground(t, configs[2], zap.NewNop()), ErrCorrupt)
	}
	putKeys(t, members[0], "later")
}

// The member that was not restored starts together with one that was. The third member decides the tie.
func TestRestore_AnEmptyMemberDoesNotServe(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 3)
	restoreInto(t, saveKeys(t, "a", "b", "c", "d", "e", "f", "g", "h"), configs[:2]...)
	core, logs := observer.New(zap.ErrorLevel)
	first, empty := startInBackground(t, configs[0], zap.NewNop()), startInBackground(t, configs[2], zap.New(core))
	require.Eventually(t, func() bool { return logs.FilterMessageSnippet(ErrCorrupt.Error()).Len() > 0 }, time.Minute, 10*time.Millisecond)
	require.Empty(t, empty)

	second := startInBackground(t, configs[1], zap.NewNop())
	err := <-empty
	require.ErrorIs(t, err, ErrCorrupt)
	require.ErrorContains(t, err, "has revision 9 at entry")
	require.ErrorContains(t, err, "this member has revision 1 at entry")
	require.NoError(t, <-first)
	require.NoError(t, <-second)
}

// A member without the revision of the leader must not count as one that lags.
func TestCorruptionCheck_FindsAnotherRevisionAtTheSameEntry(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 3))
	putKeys(t, members[0], "a")
	i := leaderOf(t, members)
	lead, other := members[i], members[(i+1)%3]
	own := lead.position()
	page := &http.Server{Handler: peer.Management{
		ClusterID: lead.state.Data.Identity.ClusterID,
		Position:  func() peer.Position { return peer.Position{Applied: own.Applied + 1, Revision: 0} },
	}.Handler()}
	require.NoError(t, other.Close())
	l, err := net.Listen("tcp", other.config.ListenPeerURLs[0].Host)
	require.NoError(t, err)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer page.Close()
	serving.Go(func() { _ = page.Serve(l) })

	lead.checkHash(t.Context(), 0)
	require.Equal(t, []uint64{other.state.Data.Identity.MemberID}, corruptMembers(lead))
}
