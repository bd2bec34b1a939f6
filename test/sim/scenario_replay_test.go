package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/test/sim/disk"
)

// restarted is member 3 after a kill. The test plays its leader, member 1.
type restarted struct {
	*replica.Core
	t      *testing.T
	stages *manual
	before raft.Status // at the kill
}

// restartAfterPut kills a follower some ticks after it has applied a put. Its store lacks the put.
func restartAfterPut(t *testing.T, ticks int) *restarted {
	c := newSites(t, 3, false)
	c.settle()
	third := c.all[3]
	require.NoError(t, third.data.Store().Flush())
	leader, id := c.elect(1), uint64(1000)
	c.put(leader, &id, 1, 1)
	for range ticks {
		c.tick()
	}
	r := &restarted{t: t, stages: &manual{}, before: third.node.Status()}
	r.Core = third.restart(t, disk.KeepAll{}, r.stages)
	require.Less(t, r.Status().Applied, r.before.Applied)
	return r
}

func (r *restarted) heartbeat(commit uint64) {
	require.NoError(r.t, r.Receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(1)), To: new(uint64(3)), Term: &r.before.Term, Commit: &commit}))
	require.NoError(r.t, r.Turn())
	require.True(r.t, r.Status().Agrees)
}

// apply runs the apply stage until it has no more work.
func (r *restarted) apply() {
	for require.NoError(r.t, r.Turn()); len(r.stages.applies) > 0; require.NoError(r.t, r.Turn()) {
		r.ApplyEntries(r.stages.applies[0])
		r.stages.applies = r.stages.applies[1:]
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// After a restart, a member must not serve clients before it has applied everything that it
// knew to be committed, even if it knows a leader.
func TestRestart_ServesAfterCommittedEntriesAreApplied(t *testing.T) {
	r := restartAfterPut(t, 3)
	require.Equal(t, r.before.Commit, r.Status().Commit)
	r.heartbeat(r.before.Commit)
	require.False(t, isClosed(r.Replayed()))
	require.False(t, isClosed(r.Serving()))
	r.apply()
	require.True(t, isClosed(r.Serving()))
}

// All members were killed before they wrote the commit index of an applied entry. If that entry revokes a permission, a
// serializable read before it would be allowed again.
func TestRestart_ServesNoOlderStateThanBefore(t *testing.T) {
	r := restartAfterPut(t, 0)
	onDisk := r.Status().Commit
	require.Less(t, onDisk, r.before.Applied)
	r.apply()
	require.True(t, isClosed(r.Replayed()), "the replay needs no leader")
	r.heartbeat(onDisk)
	require.False(t, isClosed(r.Serving()))
	r.heartbeat(r.before.Commit)
	r.apply()
	require.True(t, isClosed(r.Serving()))
}
