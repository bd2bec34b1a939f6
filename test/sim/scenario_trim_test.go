package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/replica"
)

// inactiveTicks is enough for a leader to count a silent member as away.
const inactiveTicks = 25

// rejoin connects a member again, and returns the number of snapshots that it needs to catch up.
func (c *sites) rejoin(id uint64, leader *site) int {
	c.t.Helper()
	before := c.snapped
	c.down[id], c.lose = false, nil
	c.wait(30)
	require.Equal(c.t, leader.node.Status().Applied, c.all[id].node.Status().Applied)
	return c.snapped - before
}

func TestTrim_LargeEntriesDoNotTakeLaterSmallOnesWithThem(t *testing.T) {
	c := newSites(t, 3, false)
	leader, id := c.elect(1), uint64(1000)
	c.put(leader, &id, 15, 1<<20)
	c.down[3] = true
	c.wait(inactiveTicks)
	c.put(leader, &id, 1000, 2000)
	c.tick()
	require.InDelta(t, 15.5*(1<<20), leader.node.LogBytes(), 1<<19)
	require.Zero(t, c.rejoin(3, leader))
}

func TestTrim_AnAbsentMemberGetsEntriesIfTheStateIsMuchLarger(t *testing.T) {
	for name, test := range map[string]struct {
		state     int64
		absent    uint64
		snapshots int
	}{
		"follower, large state":      {1 << 30, 3, 0},
		"follower, small state":      {1 << 20, 3, 1},
		"former leader, large state": {1 << 30, 1, 0},
		"former leader, small state": {1 << 20, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newSites(t, 3, false)
			c.ballast = test.state
			leader, id := c.elect(1), uint64(1000)
			c.put(leader, &id, replica.KeptEntries+100, 1)
			c.tick()
			c.down[test.absent] = true
			c.wait(2 * inactiveTicks)
			leader = c.all[c.all[2].core.Status().Leader]
			c.put(leader, &id, replica.KeptEntries+100, 1)
			c.tick()
			require.Equal(t, test.snapshots, c.rejoin(test.absent, leader))
			require.EqualValues(t, replica.KeptEntries, leader.node.LastIndex()+1-leader.node.First())
		})
	}
}

func TestTrim_NothingIsKeptForAMemberThatHasMissedTooMuch(t *testing.T) {
	c := newSites(t, 2, true)
	c.ballast = 1 << 40
	leader, id := c.elect(1), uint64(1000)
	c.down[2] = true
	c.wait(inactiveTicks)
	c.put(leader, &id, 40, 1<<20)
	c.tick()
	require.Greater(t, leader.node.LogBytes(), int64(40<<20))
	c.put(leader, &id, 25, 1<<20)
	c.tick()
	require.LessOrEqual(t, leader.node.LogBytes(), int64(16<<20))
}

// The receiver lacks less than the limit for other followers after its snapshot, and more after a burst of writes.
func TestTrim_TheReceiverOfASnapshotSurvivesABurst(t *testing.T) {
	c, leader, id := behind(t)
	third := c.holdInstall()
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 3 && entryBytes(m) > 0 }
	c.put(leader, id, 30, 1<<20)
	third.hold = false
	c.wait(3)
	require.Zero(t, leader.node.Pinned())
	c.put(leader, id, 40, 1<<20)
	c.tick()
	require.Zero(t, c.rejoin(3, leader))
}

func TestTrim_TheReceiverOfASnapshotSurvivesAShortOutage(t *testing.T) {
	for name, test := range map[string]struct{ before, outage, snapshots int }{
		"during the install": {0, inactiveTicks, 0},
		"after the install":  {3, inactiveTicks, 0},
		"long outage":        {3, 20 * inactiveTicks, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c, leader, id := behind(t)
			third := c.holdInstall()
			c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 3 && entryBytes(m) > 0 }
			c.put(leader, id, replica.KeptEntries+100, 1)
			third.hold = false
			c.wait(test.before)
			c.down[3] = true
			c.wait(test.outage)
			require.Equal(t, test.snapshots, c.rejoin(3, leader))
		})
	}
}

func TestTrim_ALongLogIsNotCopiedAtEachTick(t *testing.T) {
	c := newSites(t, 2, true)
	leader, id := c.elect(1), uint64(1000)
	c.lose = func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp }
	c.put(leader, &id, 500, 64<<10)
	c.put(leader, &id, 522, 64<<10) // the limit for a follower is reached
	beginnings := map[uint64]bool{}
	for range 100 {
		c.put(leader, &id, 1, 64<<10)
		c.tick()
		beginnings[leader.node.First()] = true
		require.Less(t, leader.node.LogBytes(), int64(69<<20))
	}
	require.Len(t, beginnings, 2)
}

func TestTrim_TheNextLeaderHasTheEntriesForAMemberThatLags(t *testing.T) {
	for name, away := range map[string]bool{"slow": false, "away": true} {
		t.Run(name, func(t *testing.T) {
			c := newSites(t, 3, false)
			c.ballast = 1 << 30
			leader, id := c.elect(1), uint64(1000)
			c.down[3] = away
			c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 3 && m.GetType() == raftpb.MsgApp }
			c.wait(inactiveTicks)
			c.put(leader, &id, replica.KeptEntries+1000, 1)
			c.wait(3)
			c.down[1] = true
			c.wait(2 * inactiveTicks)
			c.rejoin(3, c.all[2])
			require.Zero(t, c.snapped)

			c.rejoin(1, c.all[2])
			for _, s := range c.all {
				require.EqualValues(t, replica.KeptEntries, s.node.LastIndex()+1-s.node.First(), "no member lags any more")
			}
		})
	}
}

func TestTrim_AFollowerLimitsTheEntriesForOtherMembers(t *testing.T) {
	c := newSites(t, 2, true)
	leader, id := c.elect(1), uint64(1000)
	needed := new(uint64(1))
	c.lose = func(m *raftpb.Message) bool {
		if m.GetType() == raftpb.MsgHeartbeat {
			m.Index = needed
		}
		return false
	}
	c.tick()
	c.put(leader, &id, 35, 1<<20)
	c.put(leader, &id, 35, 1<<20)
	c.wait(2)
	require.InDelta(t, 63.5*(1<<20), c.all[2].node.LogBytes(), 1<<19)
	needed = nil // as from an earlier version
	c.wait(2)
	require.LessOrEqual(t, c.all[2].node.LogBytes(), int64(16<<20))
}
