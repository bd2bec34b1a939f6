package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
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

// remove requests the removal of a member.
func (s *site) remove(t *testing.T, id uint64, caller replica.Caller) {
	t.Helper()
	const request = 50
	change := member.Remove(id)
	change.Id = proto.Uint64(request)
	data, err := proto.Marshal(change)
	require.NoError(t, err)
	require.NoError(t, s.core.ProposeChange(request, data, nil, caller))
}

// restart starts a member on the files that a crash leaves. Its messages are dropped.
func (s *site) restart(t *testing.T, crash disk.Crash, stages *manual) *replica.Core {
	t.Helper()
	fs := s.fs.CrashImage(crash)
	m, err := state.Open(state.Options{
		Data: datadir.Options{FS: fs, Path: "data", Log: "data/log", Store: store.Options{DisableAutomaticCompactions: true},
			WAL: wal.Options{SegmentBytes: 1 << 20, Salt: 1}},
		CacheBytes: 1 << 10, Machine: machine.Options{MaxLearners: 1, MinTTL: 2},
	})
	require.NoError(t, err)
	d := m.Data
	node, err := raft.New(raft.Config{ID: s.id, ElectionTicks: 10, HeartbeatTicks: 1, PreVote: true,
		PrevIndex: d.Recovered.Prev.Index, PrevTerm: d.Recovered.Prev.Term, Entries: d.Recovered.Entries, HardState: d.Recovered.HardState,
		Applied: d.Applied.Index, ConfState: d.Applied.ConfState})
	require.NoError(t, err)
	cfg := (&harness{fs, d, m, node}).config()
	cfg.Send = func([]*raftpb.Message) {}
	return replica.NewCore(cfg, stages)
}

// afterPowerCut starts a member on what a power cut leaves of its disk. The other members are gone.
func (s *site) afterPowerCut(t *testing.T) *replica.Core {
	t.Helper()
	core := s.restart(t, disk.LoseAll{}, &manual{inPlace: true})
	for range 50 {
		core.Tick()
		require.NoError(t, core.Turn())
	}
	return core
}

// A client asks the second of two members to remove that member. When the client has the
// answer, the machine of the member may be switched off for ever. So the leader must be able to
// continue alone, also after a power cut at that moment.
func TestRemoval_AnsweredByTheRemovedMember(t *testing.T) {
	for name, written := range map[string]bool{"the leader's disk has no commit": false, "the leader's disk has the commit": true} {
		t.Run(name, func(t *testing.T) {
			c := newSites(t, 2, false)
			leader, second := c.elect(1), c.all[2]
			for range 3 {
				c.tick()
			}
			leader.s.inPlace = false
			var removed count
			second.remove(t, 2, &removed)
			for range 20 {
				c.work(second)
				leader.core.Tick()
				require.NoError(t, leader.core.Turn())
				for do := &leader.s.appends; len(*do) > 0 && (written || !(*do)[0].CommitsChange); *do = (*do)[1:] {
					leader.core.WriteLog((*do)[:1])
					require.NoError(t, leader.core.Turn())
				}
				for _, s := range []*site{leader, second} {
					out := s.sent
					s.sent = nil
					for _, m := range out {
						c.carry(s, m)
					}
				}
			}
			answered := removed.n.Load() == 1
			require.Zero(t, removed.failed.Load())
			if answered {
				require.True(t, leader.afterPowerCut(t).Status().IsLeader, "the leader waits for the removed member")
			}
			require.Equal(t, written, answered)
		})
	}
}

// The leader of two members removes itself, and the other one does not learn of that for a while.
// It could not continue without the leader, so the leader stays, and its client waits.
func TestRemoval_OfTheLeaderOfTwoMembers(t *testing.T) {
	c := newSites(t, 2, false)
	leader, second := c.elect(1), c.all[2]
	for range 3 {
		c.tick()
	}
	last := leader.node.Status().Applied
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 2 && m.GetCommit() > last }
	var removed count
	leader.remove(t, 1, &removed)
	c.settle()
	c.lose = func(*raftpb.Message) bool { return true }
	for range 20 {
		c.tick()
	}
	require.False(t, second.core.Status().IsLeader)
	require.Zero(t, removed.n.Load())

	c.lose = nil
	for range 20 {
		c.tick()
	}
	require.True(t, second.core.Status().IsLeader, "%+v", second.core.Status())
	leader.core.ReportRemoved(2) // the second member refuses its connections
	var err error
	for range 10 {
		if err == nil {
			leader.core.Tick()
			err = leader.core.Turn()
		}
	}
	require.ErrorIs(t, err, replica.ErrRemoved)
	require.EqualValues(t, 1, removed.n.Load())
	require.Zero(t, removed.failed.Load())
}

// The leader of two voters removes itself, and only a learner learns of that. The learner refuses the
// connections of the leader. The other voter still needs the leader.
func TestRemoval_OfTheLeaderThatOnlyALearnerRefuses(t *testing.T) {
	c := newSites(t, 3, true)
	leader, second := c.elect(1), c.all[2]
	change, err := member.Promote(2)
	require.NoError(t, err)
	change.Id = proto.Uint64(51)
	data, err := proto.Marshal(change)
	require.NoError(t, err)
	var promoted, removed count
	require.NoError(t, leader.core.ProposeChange(51, data, nil, &promoted))
	for range 3 {
		c.tick()
	}
	require.EqualValues(t, 1, promoted.n.Load())
	require.Zero(t, promoted.failed.Load())

	last := leader.node.Status().Applied
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 2 && m.GetCommit() > last }
	leader.remove(t, 1, &removed)
	c.settle()
	require.True(t, c.all[3].m.View().Members.IsRemoved(1))
	leader.core.ReportRemoved(3)
	c.lose = func(*raftpb.Message) bool { return true }
	for range 20 {
		c.tick() // the leader does not end
	}
	require.Zero(t, removed.n.Load())

	c.lose = nil
	for range 20 {
		c.tick()
	}
	require.True(t, second.core.Status().IsLeader, "%+v", second.core.Status())
}

// A client asks a follower to remove the leader. The others have a new leader at once, without an
// election timeout of ten ticks.
func TestRemoval_OfTheLeaderThroughAFollower(t *testing.T) {
	c := newSites(t, 3, false)
	c.elect(1)
	for range 3 {
		c.tick()
	}
	var removed, put count
	c.all[3].remove(t, 1, &removed)
	for range 4 {
		c.tick()
	}
	require.EqualValues(t, 1, removed.n.Load())
	require.Zero(t, removed.failed.Load())
	require.NoError(t, c.all[3].core.Propose(100, putData(100, "a", 1), &put))
	c.settle()
	require.EqualValues(t, 1, put.n.Load())
	require.Zero(t, put.failed.Load())
}

// The leader removes one of four members and is lost for ever, before the others learn that the
// removal is committed. Two are left, and three votes are needed: the removed member still has one.
func TestRemoval_AndTheLeaderOfFourIsLost(t *testing.T) {
	c := newSites(t, 4, false)
	leader, gone := c.elect(1), c.all[4]
	for range 3 {
		c.tick()
	}
	last := leader.node.Status().Applied
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() != 4 && m.GetCommit() > last }
	var removed count
	leader.remove(t, 4, &removed)
	c.settle()
	require.EqualValues(t, 1, removed.n.Load())
	require.Zero(t, removed.failed.Load())
	require.True(t, gone.m.View().Members.IsRemoved(4))
	require.False(t, c.all[2].m.View().Members.IsRemoved(4))

	c.lose, c.down[1] = nil, true
	gone.core.ReportRemoved(1)
	for range 50 {
		c.tick()
	}
	require.True(t, c.all[2].core.Status().IsLeader || c.all[3].core.Status().IsLeader, "no new leader")
	require.True(t, c.all[2].m.View().Members.IsRemoved(4))

	gone.core.ReportRemoved(2) // most of the others refuse the connections of the removed member
	gone.core.Tick()
	require.ErrorIs(t, gone.core.Turn(), replica.ErrRemoved)
}
