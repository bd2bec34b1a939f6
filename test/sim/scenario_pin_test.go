package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// behind starts three members, of which the third has missed more entries than the log keeps,
// and is connected again.
func behind(t *testing.T) (c *sites, leader *site, id *uint64) {
	t.Helper()
	c = newSites(t, 3, false)
	leader = c.elect(1)
	id = new(uint64)
	*id = 1000
	c.down[3] = true
	for range 3 {
		c.put(leader, id, 4000, 1)
		c.tick()
	}
	for range 25 { // until the leader does not count the third as active any more
		c.tick()
	}
	require.Greater(t, leader.node.First(), uint64(5000))
	c.down[3] = false
	return c, leader, id
}

// holdInstall waits until the third member is about to install a snapshot, and stops it there.
func (c *sites) holdInstall() *site {
	c.t.Helper()
	third := c.all[3]
	third.hold = true
	for range 30 {
		c.tick()
		if len(third.s.install) > 0 {
			return third
		}
	}
	c.t.Fatal("no snapshot has come")
	return nil
}

// After every election timeout raft forgets which members are active, until their next answer.
// Upkeep runs in the same tick. It must not treat the receiver of a snapshot as gone, and
// delete the log that the receiver needs.
func TestLog_IsKeptForTheReceiverOfASnapshot(t *testing.T) {
	c, leader, _ := behind(t)
	c.holdInstall()
	require.NotZero(t, leader.node.Pinned())
	// The third answers every heartbeat, as a member that installs a snapshot should.
	for i := range 25 {
		leader.core.Tick()
		require.NoError(t, leader.core.Turn())
		require.NoError(t, leader.core.Receive(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(3)), To: new(uint64(1)), Term: new(leader.core.Status().Term)}))
		c.settle()
		require.NotZero(t, leader.node.Pinned(), "after %d ticks, although the third member has answered each one and still installs the snapshot", i+1)
	}
}

// Nor may it delete entries that an active follower still needs, which is far less than 64 MiB
// behind.
func TestLog_IsKeptForASlowFollower(t *testing.T) {
	c := newSites(t, 3, false)
	leader := c.elect(1)
	id := uint64(1000)
	// The third gets heartbeats but no entries: it is slow.
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 3 && m.GetType() == raftpb.MsgApp }
	match := func() uint64 {
		for _, p := range leader.node.Progress() {
			if p.ID == 3 {
				return p.Match
			}
		}
		return 0
	}
	for range 30 {
		c.put(leader, &id, 500, 1)
		c.tick()
		require.LessOrEqual(t, leader.node.First(), match()+1, "the third member has entry %d and answers; %d bytes of log are kept", match(), leader.node.LogBytes())
	}
}
