package server

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// Without --archive-dir nothing is pending. An archive that cannot be written falls behind, and catches up when
// its disk is back.
func TestArchiveMetrics(t *testing.T) {
	t.Parallel() // it waits for the next attempt to write
	const pending, last = "etcd_archive_pending_entries", "etcd_archive_last_index"
	c := testConfig(t)
	c.QuotaBytes = -1
	m := start(t, c)
	families := scrape(t, "http://"+m.ClientAddresses()[0].String())
	require.Zero(t, value(t, families, pending))
	require.Zero(t, value(t, families, last))
	require.Greater(t, value(t, families, "etcd_server_quota_backend_bytes"), 1e300, "without a quota")
	require.NoError(t, m.Close())

	c.ArchiveDir = filepath.Join(t.TempDir(), "archive")
	require.NoError(t, os.WriteFile(c.ArchiveDir, []byte("a file in the place of the folder"), 0o600))
	m = start(t, c)
	defer m.Close()
	url := "http://" + m.ClientAddresses()[0].String()
	for range 10 {
		require.NoError(t, put(t, dial(t, m), "a", 1))
	}
	require.GreaterOrEqual(t, value(t, scrape(t, url), pending), 10.0)
	require.NoError(t, os.Remove(c.ArchiveDir))
	require.Eventually(t, func() bool {
		families = scrape(t, url)
		return value(t, families, pending) == 0 && value(t, families, last) > 10
	}, time.Minute, 50*time.Millisecond)
}

// Two members have the same ID, and one folder for their archives. The second one serves clients without an archive, and
// names the folder and the process that uses it.
func TestArchive_OfTwoMembersWithOneID(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pending := func(m *Member) float64 {
		return value(t, scrape(t, "http://"+m.ClientAddresses()[0].String()), "etcd_archive_pending_entries")
	}
	c := testConfig(t)
	c.ArchiveDir = dir
	first := start(t, c)
	require.Eventually(t, func() bool { return pending(first) == 0 }, time.Minute, 10*time.Millisecond)
	c = testConfig(t)
	c.ArchiveDir = dir
	core, lines := observer.New(zap.WarnLevel)
	second, err := Start(t.Context(), c, zap.New(core))
	require.NoError(t, err)
	defer second.Close()
	require.Equal(t, first.state.Data.Identity, second.state.Data.Identity)
	for _, m := range []*Member{first, second} {
		require.NoError(t, put(t, dial(t, m), "a", 1))
	}
	require.Eventually(t, func() bool { return pending(first) == 0 }, time.Minute, 10*time.Millisecond)
	require.NotZero(t, pending(second))
	refused := func() []observer.LoggedEntry { return lines.FilterMessage("the archive cannot be written").All() }
	require.Eventually(t, func() bool { return len(refused()) > 0 }, time.Minute, 10*time.Millisecond)
	failed := refused()
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].ContextMap()["error"], dir)
	require.Contains(t, failed[0].ContextMap()["error"], fmt.Sprintf("is in use by another member with the same ID, process %d on", os.Getpid()))
}

// A member catches up with a snapshot, and no write follows.
func TestArchive_HasTheStateOfAnInstalledSnapshot(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	for _, c := range configs {
		c.ArchiveDir = t.TempDir()
	}
	var cutOff atomic.Uint64
	env := defaultEnvironment()
	env.sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
		return func(all []*raftpb.Message) {
			send(slices.DeleteFunc(slices.Clone(all), func(m *raftpb.Message) bool { return m.GetTo() == cutOff.Load() }))
		}
	}
	members := startAllWith(t, configs, environments(len(configs), env))
	i := leaderOf(t, members)
	leader, away := members[i], members[(i+1)%3]
	awaitBase := func(revision int64) {
		require.Eventually(t, func() bool {
			bases, err := filepath.Glob(filepath.Join(away.config.ArchiveDir, "*", fmt.Sprintf("base-*-%d-*.db", revision)))
			return err == nil && len(bases) > 0
		}, time.Minute, 10*time.Millisecond)
	}
	awaitBase(1)

	cutOff.Store(away.state.Data.Identity.MemberID)
	conn := dial(t, leader)
	for range 90 { // more bytes than the log keeps
		require.Eventually(t, func() bool { return put(t, conn, "a", 1<<20) == nil }, time.Minute, time.Millisecond)
	}
	ticks := leader.replica.Ticks()
	require.Eventually(t, func() bool { return leader.replica.Ticks() > ticks+2 }, time.Minute, time.Millisecond) // ticks shorten the log
	cutOff.Store(0)
	awaitBase(leader.state.View().Keys.Revision)
}
