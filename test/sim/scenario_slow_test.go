package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// Each round of a barrier times out before its answer arrives.
func TestBarrier_OverSlowLinks(t *testing.T) {
	const delay = 3 // ticks for each message
	c := newSites(t, 3, false)
	c.elect(1)
	var now int
	arrivals := map[int][]*raftpb.Message{}
	c.lose = func(m *raftpb.Message) bool {
		arrivals[now+delay] = append(arrivals[now+delay], m)
		return true
	}
	var reads count
	for _, s := range c.all {
		require.NoError(t, s.core.Read(&reads))
	}
	for ; now <= 4*delay; now++ { // a follower needs two round trips
		for _, m := range arrivals[now] {
			require.NoError(t, c.all[m.GetTo()].core.Receive(m))
		}
		c.tick()
	}
	require.EqualValues(t, 3, reads.n.Load())
	require.Zero(t, reads.failed.Load())
	require.Positive(t, c.all[1].core.Status().SlowReads)
}

func TestLeader_WithAStalledDiskTransfersItsLeadership(t *testing.T) {
	c := newSites(t, 3, false)
	leader, id := c.elect(1), uint64(1000)
	c.wait(10)
	leader.stalled = true
	done := c.put(c.all[2], &id, 1, 1)
	require.EqualValues(t, 1, done.n.Load(), "the followers are a majority")
	c.now += time.Second
	c.tick()
	require.True(t, leader.core.Status().IsLeader)
	c.now++
	c.tick()
	require.True(t, c.all[2].core.Status().IsLeader || c.all[3].core.Status().IsLeader)
	require.Zero(t, done.failed.Load())
}

func TestLeader_SyncsOnTheAppendStageBeforeItsFirstTick(t *testing.T) {
	c := newSites(t, 3, false)
	leader, id := c.elect(1), uint64(1000)
	leader.stalled = true
	require.EqualValues(t, 1, c.put(c.all[2], &id, 1, 1).n.Load())
	require.NotEmpty(t, leader.s.appends, "a stalled sync in the loop would block the first tick, too")
}
