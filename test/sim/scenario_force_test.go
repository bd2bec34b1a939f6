package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// All members have applied an acknowledged put, and some time passes. Then the two followers
// are lost, and the leader is killed without a power cut. Its log has the put, but only its
// memory had the information that the put is committed.
func TestForceNewCluster_KeepsAcknowledgedWrites(t *testing.T) {
	c := newSites(t, 3, false)
	leader := c.elect(1)
	id := uint64(1000)
	for range 3 {
		done := c.put(leader, &id, 1, 1)
		require.EqualValues(t, 1, done.n.Load())
		require.Zero(t, done.failed.Load())
		for range 100 { // ten seconds
			c.tick()
		}
	}
	require.EqualValues(t, 4, leader.m.View().Keys.Revision, "the leader has applied all puts")

	core, m := forceAfterKill(t, leader)
	require.True(t, core.CanReadLocally())
	require.EqualValues(t, 4, m.View().Keys.Revision, "the last put, which was acknowledged ten seconds before")
}

// The second of two members is lost while its removal is in the log of the first, without a commit.
func TestForceNewCluster_CommitsAPendingRemoval(t *testing.T) {
	c := newSites(t, 2, false)
	leader := c.elect(1)
	c.down[2] = true
	data, err := proto.Marshal(member.Remove(2))
	require.NoError(t, err)
	require.NoError(t, leader.core.ProposeChange(50, data, nil, &count{}))
	c.settle()
	core, m := forceAfterKill(t, leader)
	require.True(t, core.CanReadLocally())
	require.Len(t, m.View().Members.Members, 1)
}

// forceAfterKill kills member 1, and starts it as the only member of its cluster.
func forceAfterKill(t *testing.T, leader *site) (*replica.Core, *state.State) {
	t.Helper()
	fs := leader.fs.CrashImage(disk.KeepAll{})
	m, err := state.Open(state.Options{
		Data: datadir.Options{FS: fs, Path: "data", Log: "data/log", Store: store.Options{DisableAutomaticCompactions: true},
			WAL: wal.Options{SegmentBytes: 1 << 20, Salt: 1}},
		CacheBytes: 1 << 10, Machine: machine.Options{MaxLearners: 1, MinTTL: 2},
	})
	require.NoError(t, err)
	d := m.Data
	t.Logf("entries to %d, commit %d", d.Recovered.Prev.Index+uint64(len(d.Recovered.Entries)), d.Recovered.HardState.GetCommit())
	_, err = m.ForceNewCluster()
	require.NoError(t, err)
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, PreVote: true,
		PrevIndex: d.Recovered.Prev.Index, PrevTerm: d.Recovered.Prev.Term, Entries: d.Recovered.Entries, HardState: d.Recovered.HardState,
		Applied: d.Applied.Index, ConfState: d.Applied.ConfState})
	require.NoError(t, err)
	r := &harness{fs, d, m, node}
	core := replica.NewCore(r.config(), &manual{inPlace: true})
	for range 5 {
		core.Tick()
		require.NoError(t, core.Turn())
	}
	return core, m
}
