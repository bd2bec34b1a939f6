package server

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/member"
)

// A member whose data differs is found by default, after a compaction. A restart with --repair-corruption
// replaces its state, whether its log has what the others have or not.
func TestRepairCorruption_ReplacesTheState(t *testing.T) {
	t.Parallel() // the test mostly waits
	for name, behind := range map[string]bool{"the log continues the state": false, "the log is behind the state": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configs := steadyClusterOf(t, 3)
			for _, c := range configs {
				c.CompactHashCheckTime = 20 * time.Millisecond
				c.ArchiveDir = t.TempDir()
			}
			members := startAll(t, configs)
			i := leaderOf(t, members)
			lead, c := members[i], configs[(i+1)%3]
			other := members[(i+1)%3]
			id := other.state.Data.Identity.MemberID
			revision := putKeys(t, lead, "a", "b", "c")
			tamper(t, other, revision)
			require.NoError(t, lead.service.Compact(t.Context(), revision))
			require.Eventually(t, func() bool { return len(corruptMembers(other)) > 0 }, time.Minute, 10*time.Millisecond)
			require.Equal(t, []uint64{id}, corruptMembers(other))
			require.NoError(t, other.Close())

			start := func() (*Member, *observer.ObservedLogs) {
				t.Helper()
				core, lines := observer.New(zap.InfoLevel)
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
				defer cancel()
				m, err := Start(ctx, c, zap.New(core))
				require.NoError(t, err)
				t.Cleanup(func() { m.Close() })
				return m, lines
			}
			m, lines := start()
			require.Len(t, lines.FilterMessageSnippet("start it with --repair-corruption").All(), 1)
			require.NoError(t, m.Close())
			term, last := m.replica.Status().Term, m.replica.Status().LastIndex
			if behind {
				for range 3 {
					_, err := call[etcdserverpb.PutResponse](t, dial(t, lead), "KV/Put", &etcdserverpb.PutRequest{Key: []byte("refused")})
					require.ErrorContains(t, err, "corrupt cluster")
				}
			}
			missing := !behind // the disk of the archive is, until the last start
			if missing {
				require.NoError(t, os.Rename(c.ArchiveDir, c.ArchiveDir+"-unmounted"))
				require.NoError(t, os.WriteFile(c.ArchiveDir, nil, 0o600))
			}
			requireApart := func() {
				require.Eventually(t, func() bool {
					archives, err := os.ReadDir(c.ArchiveDir)
					return err == nil && len(archives) == 2
				}, time.Minute, 10*time.Millisecond, "snapshots of the corrupt state are kept apart")
			}
			c.RepairCorruption = true
			m, lines = start()
			require.Len(t, lines.FilterMessageSnippet("was repaired").All(), 1)
			require.Equal(t, id, m.state.Data.Identity.MemberID)
			require.GreaterOrEqual(t, m.replica.Status().Term, term)
			require.Empty(t, corruptMembers(m))
			begins := m.state.Data.Recovered.Prev.Index
			require.Equal(t, behind, begins > last, "the log begins after entry %d, and ended at %d", begins, last)
			if !missing {
				requireApart()
			}

			revision = putKeys(t, lead, "d")
			require.Eventually(t, func() bool { return m.state.View().Keys.Revision == revision }, time.Minute, time.Millisecond)
			want, err := lead.state.View().Keys.Hash(revision)
			require.NoError(t, err)
			got, err := m.state.View().Keys.Hash(revision)
			require.NoError(t, err)
			require.Equal(t, want.Hash, got.Hash)

			require.NoError(t, m.Close())
			if missing {
				require.NoError(t, os.Remove(c.ArchiveDir))
				require.NoError(t, os.Rename(c.ArchiveDir+"-unmounted", c.ArchiveDir))
			}
			m, lines = start() // the flag stays, and does nothing
			require.Empty(t, lines.FilterMessageSnippet("repair").All())
			require.Empty(t, corruptMembers(m))
			requireApart()
		})
	}
}

// The member is killed before its store was flushed, so only its log has the other members.
func TestRepairCorruption_AfterAKill(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	i := (leaderOf(t, members) + 1) % 3
	killed, c := members[i], configs[i]
	putKeys(t, killed, "a")
	alarm := member.Alarm{MemberID: killed.state.Data.Identity.MemberID, Type: etcdserverpb.AlarmType_CORRUPT}
	require.NoError(t, killed.proposeAlarm(t.Context(), etcdserverpb.AlarmRequest_ACTIVATE, alarm))
	closeUnflushed(t, killed)

	c.RepairCorruption = true
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	m, err := Start(ctx, c, zap.NewNop())
	require.NoError(t, err)
	defer m.Close()
	require.Empty(t, corruptMembers(m))
}

func TestRepairCorruption_RepeatsALostDisarm(t *testing.T) {
	t.Parallel() // the test mostly waits
	var lose atomic.Bool
	members := startAllWith(t, clusterOf(t, 2), losingProposal(2, &lose))
	m := members[1-leaderOf(t, members)]
	putKeys(t, m, "a")
	require.NoError(t, m.raiseCorrupt(t.Context(), m.state.Data.Identity.MemberID))
	m.repaired = true
	lose.Store(true)
	require.NoError(t, m.confirmRepair(t.Context()))
	require.Empty(t, corruptMembers(m))
}

// The state is sent only to a member for which the alarm is raised.
func TestRepairCorruption_RefusesOthers(t *testing.T) {
	t.Parallel()
	m := startAll(t, clusterOf(t, 1))[0]
	self := m.state.Data.Identity.MemberID
	_, _, err := m.peers.client.State(t.Context(), m.config.ListenPeerURLs[0].String(), self)
	require.ErrorContains(t, err, "403")
	require.NoError(t, m.raiseCorrupt(t.Context(), self+1))
	_, _, err = m.peers.client.State(t.Context(), m.config.ListenPeerURLs[0].String(), self)
	require.ErrorContains(t, err, "403")
	at, content, err := m.peers.client.State(t.Context(), m.config.ListenPeerURLs[0].String(), self+1)
	require.NoError(t, err)
	require.NotZero(t, at.GetIndex())
	require.NoError(t, content.Close())
}

// After a tie, the operator starts the right member as a new cluster. --repair-corruption is among its usual flags.
func TestRepairCorruption_YieldsToForceNewCluster(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 2)
	members := startAll(t, configs)
	require.NoError(t, members[0].raiseCorrupt(t.Context(), members[0].state.Data.Identity.MemberID))
	require.NoError(t, members[0].Close())
	c := *configs[0]
	c.RepairCorruption, c.ForceNewCluster = true, true
	m := start(t, &c)
	require.NoError(t, m.Close())
	require.False(t, m.repaired)
}

// Both members of a tie have the alarm. The follower has not learned that its own alarm is committed, as after a kill.
func TestRepairCorruption_RefusesAStateFromBeforeItsAlarm(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 2)
	var hidden atomic.Uint64 // the index of the second alarm
	members := startAllWith(t, configs, losing(2, func(m *raftpb.Message) bool {
		return hidden.Load() != 0 && (m.GetCommit() >= hidden.Load() || m.GetType() == raftpb.MsgTimeoutNow)
	}))
	i := leaderOf(t, members)
	lead, follower := members[i], members[1-i]
	require.Eventually(t, func() bool { return lead.service.ClusterVersion() == "3.7.0" }, time.Minute, time.Millisecond)
	tamper(t, follower, putKeys(t, lead, "a"))
	require.NoError(t, lead.raiseCorrupt(t.Context(), lead.state.Data.Identity.MemberID))
	require.Eventually(t, func() bool { return len(corruptMembers(follower)) == 1 }, time.Minute, time.Millisecond)
	hidden.Store(lead.state.View().Applied + 1)
	require.NoError(t, lead.raiseCorrupt(t.Context(), follower.state.Data.Identity.MemberID))
	require.NoError(t, lead.Close())
	require.Len(t, corruptMembers(follower), 1)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	core, lines := observer.New(zap.InfoLevel)
	configs[i].RepairCorruption = true
	m, err := Start(ctx, configs[i], zap.New(core, zap.Hooks(func(e zapcore.Entry) error {
		if strings.HasSuffix(e.Message, "the state of another member") {
			cancel()
		}
		return nil
	})))
	if err == nil {
		m.Close()
	}
	require.Zero(t, lines.FilterMessage("received the state of another member").Len())
	require.ErrorContains(t, err, "has the alarm CORRUPT")
}
