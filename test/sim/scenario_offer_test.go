package sim

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// While a copy is made (a flush, hard links, an open), a busy leader writes more entries than
// it keeps. The copy must still be usable, and must not keep the log for ever.
func TestSnapshot_IsUsableAfterManyWrites(t *testing.T) {
	c, leader, id := behind(t)
	third := c.all[3]
	leader.slow = true
	for range 30 {
		c.tick()
		if leader.s.copies > 0 {
			break
		}
	}
	require.Equal(t, 1, leader.s.copies, "a copy is being made")
	var err error
	leader.state.begun, err = leader.m.Checkpoint()
	require.NoError(t, err)
	for range 25 {
		c.put(leader, id, 500, 1)
		c.tick()
	}
	require.LessOrEqual(t, leader.node.First(), leader.state.begun.GetIndex()+1, "the log is kept from the copy on")
	leader.slow = false // the copy is ready

	for range 300 { // 30 seconds, nearly idle
		c.put(leader, id, 100, 1)
		c.tick()
	}
	t.Logf("pinned %d, first %d, applied %d, log of %d bytes, %d snapshots", leader.node.Pinned(), leader.node.First(), leader.node.Status().Applied, leader.node.LogBytes(), c.snapped)
	require.NotZero(t, c.snapped, "snapshots that were sent")
	require.Equal(t, leader.node.Status().Applied, third.node.Status().Applied)
	require.Zero(t, leader.node.Pinned())
}

var errDamagedCopy = errors.New("a segment is damaged")

func TestSnapshot_ComesFromAnotherVoterIfTheCopiesOfTheLeaderFail(t *testing.T) {
	c, leader, _ := behind(t)
	leader.state.damage = errDamagedCopy
	c.wait(300)
	require.Equal(t, 2, leader.state.failures)
	second := c.all[2].node.Status()
	require.True(t, second.IsLeader)
	require.Equal(t, second.Applied, c.all[3].node.Status().Applied)
}

func TestSnapshot_TheLeadershipSettlesIfAllCopiesFail(t *testing.T) {
	c, leader, _ := behind(t)
	term := leader.node.Status().Term
	leader.state.damage, c.all[2].state.damage = errDamagedCopy, errDamagedCopy
	c.wait(1500)
	require.Equal(t, term+2, leader.node.Status().Term, "each voter has transferred it once")
	require.Greater(t, leader.state.failures, 10, "the leader keeps trying")

	leader.state.damage = nil
	c.wait(100)
	require.Equal(t, leader.node.Status().Applied, c.all[3].node.Status().Applied)
}

func TestSnapshot_AFailedCopyIsNotRepeatedForAMemberThatHasGone(t *testing.T) {
	c, leader, _ := behind(t)
	leader.state.damage, c.all[2].state.damage = errDamagedCopy, errDamagedCopy
	c.wait(500)
	c.down[3] = true
	c.wait(200)
	require.True(t, leader.node.Status().IsLeader)
	failures := leader.state.failures
	c.wait(500)
	require.Equal(t, failures, leader.state.failures)
}

func TestSnapshot_AFailedTransferOfTheLeadershipIsRepeated(t *testing.T) {
	c, leader, _ := behind(t)
	leader.state.damage = errDamagedCopy
	c.lose = func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgTimeoutNow }
	c.wait(150)
	require.GreaterOrEqual(t, leader.state.failures, 2)
	require.True(t, leader.node.Status().IsLeader)
	c.lose = nil
	c.wait(300)
	require.True(t, c.all[2].node.Status().IsLeader)
}
