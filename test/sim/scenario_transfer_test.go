package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/member"
)

// A follower forwards requests to a leader that is transferring its leadership. Their clients get
// their answers from the next leader, long before a timeout, and each request takes effect
// once.
func TestProposal_OfAFollowerDuringATransfer(t *testing.T) {
	c := newSites(t, 3, false)
	leader, third := c.elect(1), c.all[3]
	for range 3 {
		c.tick()
	}
	change, err := member.Update(3, []string{"http://127.0.0.1:33"})
	require.NoError(t, err)
	change.Id = proto.Uint64(12)
	data, err := proto.Marshal(change)
	require.NoError(t, err)

	leader.core.Transfer(2)
	require.NoError(t, leader.core.Turn())
	underWay := leader.sent
	leader.sent = nil
	var put, changed count
	require.NoError(t, third.core.Propose(10, putData(10, "a", 1), &put))
	require.NoError(t, third.core.Propose(11, putData(11, "b", 1), &put))
	require.NoError(t, third.core.ProposeChange(12, data, nil, &changed))
	c.settle()
	require.True(t, leader.core.Status().IsLeader)
	require.Zero(t, put.n.Load())
	for _, m := range underWay {
		c.carry(leader, m)
	}
	for range 5 {
		c.tick()
	}
	require.True(t, c.all[2].core.Status().IsLeader)
	require.EqualValues(t, 2, put.n.Load())
	require.EqualValues(t, 1, changed.n.Load())
	require.Zero(t, put.failed.Load()+changed.failed.Load())
	for _, s := range c.all {
		require.EqualValues(t, 3, s.m.View().Keys.Revision)
	}
}

func TestProposals_AllThatFollowersForwardSurviveATransfer(t *testing.T) {
	c := newSites(t, 3, false)
	leader, id := c.elect(1), uint64(1000)
	c.wait(3)
	leader.core.Transfer(2)
	require.NoError(t, leader.core.Turn())
	underWay := leader.sent
	leader.sent = nil
	second, third := c.put(c.all[2], &id, 12, 1<<20), c.put(c.all[3], &id, 12, 1<<20)
	for _, m := range underWay {
		c.carry(leader, m)
	}
	c.wait(5)
	require.EqualValues(t, 24, second.n.Load()+third.n.Load())
	require.Zero(t, second.failed.Load()+third.failed.Load())
}
