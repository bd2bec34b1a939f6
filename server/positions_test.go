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
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/api/errs"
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

// The hash of the member cannot be compared. Its revision shows that it does not merely lag.
func TestCorruptionCheck_FindsAnotherRevisionAtTheSameEntry(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 3))
	putKeys(t, members[0], "a")
	i := leaderOf(t, members)
	lead, other := members[i], members[(i+1)%3]
	var answering atomic.Uint64
	applied := lead.position().Applied
	page := &http.Server{Handler: peer.Management{
		ClusterID: lead.state.Data.Identity.ClusterID,
		Position: func() peer.Position {
			return peer.Position{Member: answering.Load(), Applied: applied + 1, Revision: 0}
		},
		HashKV: func(context.Context, int64) (peer.Hash, error) { return peer.Hash{}, errs.Compacted },
	}.Handler()}
	require.NoError(t, other.Close())
	l, err := net.Listen("tcp", other.config.ListenPeerURLs[0].Host)
	require.NoError(t, err)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer page.Close()
	serving.Go(func() { _ = page.Serve(l) })

	lead.checkHash(t.Context(), 0)
	require.Empty(t, corruptMembers(lead), "a member with another ID has the address")

	answering.Store(other.state.Data.Identity.MemberID)
	require.Eventually(t, func() bool { // a request may time out on a busy machine
		lead.checkHash(t.Context(), 0)
		return len(corruptMembers(lead)) > 0
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, []uint64{answering.Load()}, corruptMembers(lead))
}

func TestCorruptionCheck_AccusesByRevisionsOnlyWithAMajority(t *testing.T) {
	at := func(revision int64) verdict {
		return verdict{peer.Position{Applied: 10, Revision: revision}, "differs"}
	}
	for name, c := range map[string]struct {
		others []otherHash
		found  verdicts
		want   []uint64
	}{
		"one member differs":             {otherHashes(7, 0), verdicts{3: at(1)}, []uint64{3}},
		"this member differs":            {otherHashes(0, 0), verdicts{2: at(1), 3: at(1)}, []uint64{1}},
		"all differ":                     {otherHashes(0, 0), verdicts{2: at(1), 3: at(2)}, nil},
		"the third member is unknown":    {otherHashes(0, 0), verdicts{2: at(1)}, nil},
		"a fitting position is no proof": {otherHashes(0, 0), verdicts{2: at(1), 3: {}}, nil},
	} {
		markContradicting(7, c.others, c.found)
		require.Equal(t, c.want, suspects(1, 7, c.others), name)
	}
}
