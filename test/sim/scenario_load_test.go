package sim

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
)

// entryBytes returns the size of the entries in an append.
func entryBytes(m *raftpb.Message) (n int) {
	for _, e := range m.GetEntries() {
		n += len(e.GetData())
	}
	return n
}

// The leader writes far more than it keeps for a slow follower while the snapshot is installed.
func TestSnapshot_ReceiverCatchesUpWithLargeEntries(t *testing.T) {
	c, leader, id := behind(t)
	third := c.holdInstall()
	for range 10 {
		c.put(leader, id, 12, 1<<20)
		c.tick()
	}
	third.hold = false
	passed := 0
	c.lose = func(m *raftpb.Message) bool { // the link carries 8 MiB in a tick
		if m.GetTo() == 3 {
			passed += entryBytes(m)
		}
		return m.GetTo() == 3 && entryBytes(m) > 0 && passed > 8<<20
	}
	for range 60 {
		passed = 0
		c.tick()
	}
	require.Equal(t, leader.node.Status().Applied, third.node.Status().Applied)
	require.Equal(t, 1, c.snapped)
	require.Less(t, leader.node.LogBytes(), int64(32<<20))
}

func TestSnapshot_ReadsDoNotRepeatAppendsToItsReceiver(t *testing.T) {
	c, leader, id := behind(t)
	c.holdInstall()
	c.put(leader, id, 2, 512<<10)
	c.tick()
	sent := 0
	c.lose = func(m *raftpb.Message) bool {
		sent += entryBytes(m)
		return false
	}
	var reads count
	for range 50 {
		require.NoError(t, leader.core.Read(&reads))
		c.settle()
	}
	require.EqualValues(t, 50, reads.n.Load())
	require.LessOrEqual(t, sent, 2<<20)
	for range 50 {
		c.tick()
	}
	require.LessOrEqual(t, sent, 2<<20, "heartbeats repeat no entries either")
}

// twoBehind returns five members. The members 4 and 5 are down, and need a snapshot. id is that of the last proposal.
func twoBehind(t *testing.T) (c *sites, leader *site, id uint64) {
	c = newSites(t, 5, false)
	leader, id = c.elect(1), 1000
	c.down[4], c.down[5] = true, true
	for i := range 28 {
		if i < 3 {
			c.put(leader, &id, 4000, 1)
		}
		c.tick()
	}
	return c, leader, id
}

// Member 4 refuses all snapshots, and raft asks for it first.
func TestSnapshot_ARefusingMemberDoesNotTakeEveryCopy(t *testing.T) {
	c, leader, _ := twoBehind(t)
	c.down[4], c.down[5] = false, false
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 4 && m.GetType() == raftpb.MsgSnap }
	for range 200 {
		c.tick()
	}
	require.Equal(t, leader.node.Status().Applied, c.all[5].node.Status().Applied)
	c.lose = nil
	for range 200 {
		c.tick()
	}
	require.Equal(t, leader.node.Status().Applied, c.all[4].node.Status().Applied)
}

// Both members that lag hang in the install of a snapshot, and answer heartbeats meanwhile.
func TestSnapshot_AHungInstallDelaysNoOtherMember(t *testing.T) {
	c, leader, id := twoBehind(t)
	lagging := []*site{c.all[4], c.all[5]}
	returns := func(member uint64) {
		c.down[member], c.all[member].hold = false, true
		c.wait(50)
		require.Len(t, c.all[member].s.install, 1, "member %d", member)
	}
	returns(4)
	for range 8 { // more than the leader keeps for other followers
		c.put(leader, &id, 12, 1<<20)
		c.tick()
	}
	returns(5)
	lagging[0].hold, lagging[1].hold = false, false
	c.wait(50)
	require.Equal(t, 2, c.snapped, "the leader must have kept the log for the first receiver")
	for _, s := range lagging {
		require.Equal(t, leader.node.Status().Applied, s.node.Status().Applied)
	}
}

// The appends of the leader arrive faster than the third member syncs them.
func TestProposals_LeaveAFollowerWithASlowDisk(t *testing.T) {
	c := newSites(t, 3, false)
	leader, third, id := c.elect(1), c.all[3], uint64(1000)
	third.s.inPlace = false
	c.down[3] = true // this test does the member's work
	var own count
	for round := range 5 {
		syncing := third.s.appends
		third.s.appends = nil
		for range 3 {
			id++
			require.NoError(t, leader.core.Propose(id, putData(id, "k", 1), &count{}))
			require.NoError(t, leader.core.Turn())
			for _, m := range leader.sent {
				if m.GetTo() == 3 {
					require.NoError(t, third.core.Receive(m))
					require.NoError(t, third.core.Turn())
				}
			}
			c.settle()
		}
		if round == 1 || round == 2 {
			require.NoError(t, third.core.Propose(uint64(round), putData(uint64(round), "own", 1), &own))
		}
		if len(syncing) > 0 {
			third.core.WriteLog(syncing)
		}
		require.NoError(t, third.core.Turn())
	}
	forwarded := slices.DeleteFunc(third.sent, func(m *raftpb.Message) bool { return m.GetType() != raftpb.MsgProp })
	require.Len(t, forwarded, 2)
}

// A follower gets more than the leader accepts while nothing is committed.
func TestProposals_ABurstAtAFollowerIsNotDropped(t *testing.T) {
	c := newSites(t, 3, false)
	c.elect(1)
	c.lose = func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp }
	var done count
	accepted := 0
	for id := range uint64(90) {
		if err := c.all[2].core.Propose(1000+id, putData(1000+id, "k", 1<<20), &done); err != nil {
			require.ErrorIs(t, err, errs.TooManyRequests)
			continue
		}
		accepted++
		c.settle()
	}
	c.lose = nil
	for range 20 {
		c.tick()
	}
	require.EqualValues(t, accepted, done.n.Load())
	require.Zero(t, done.failed.Load())
}

// The transport drops the messages beyond its queue, and a proposal is never sent again.
func TestProposals_AFollowerLimitsItsMessages(t *testing.T) {
	const proposals, most = 3000, 2048
	c := newSites(t, 3, false)
	c.elect(1)
	follower := c.all[2]
	var done count
	for id := range uint64(proposals) {
		require.NoError(t, follower.core.Propose(1000+id, putData(1000+id, "k", 1), &done))
		require.NoError(t, follower.core.Turn())
	}
	require.Equal(t, most, len(follower.sent))
	c.settle()
	require.EqualValues(t, proposals, done.n.Load())
	require.Zero(t, done.failed.Load())

	id := uint64(1000 + proposals)
	c.lose = func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgProp }
	for range most - 1 {
		c.put(follower, &id, 1, 1)
	}
	lose := c.lose
	c.lose = nil
	for range 3 {
		require.EqualValues(t, 1, c.put(follower, &id, 1, 1).n.Load(), "each answer makes room")
	}
	c.lose = lose
	c.put(follower, &id, 1, 1)
	c.lose = nil
	next := c.put(follower, &id, 1, 1)
	require.Zero(t, next.n.Load())
	c.tick()
	require.EqualValues(t, 1, next.n.Load(), "lost messages delay later ones for a tick")
	require.Zero(t, next.failed.Load())
}

func TestFollower_AcknowledgesAnEntryOnce(t *testing.T) {
	c := newSites(t, 3, false)
	leader, id := c.elect(1), uint64(1000)
	acks, lost := 0, false
	c.lose = func(m *raftpb.Message) bool {
		if m.GetType() != raftpb.MsgAppResp {
			return false
		}
		acks++
		return lost
	}
	for range 10 {
		c.put(leader, &id, 1, 1)
		require.Equal(t, leader.node.Status().Applied, c.all[3].node.Status().Applied)
	}
	require.Equal(t, 20, acks)

	lost = true
	put := c.put(leader, &id, 1, 1)
	require.Zero(t, put.n.Load())
	lost = false
	leader.core.Tick()
	c.settle()
	require.EqualValues(t, 1, put.n.Load(), "the leader's next heartbeat makes the followers repeat a lost acknowledgement")
}
