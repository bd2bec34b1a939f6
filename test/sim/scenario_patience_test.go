package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// A follower has the answer to its read barrier, and is cut off before it gets the entries. The
// read must time out like any other.
func TestRead_TimesOutWithoutEntries(t *testing.T) {
	c := newSites(t, 3, false)
	leader, third := c.elect(1), c.all[3]
	id := uint64(1000)
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 3 && m.GetType() == raftpb.MsgApp }
	c.put(leader, &id, 1, 1)
	var read count
	require.NoError(t, third.core.Read(&read))
	for range 3 {
		c.tick() // the answer to the barrier arrives, the entry does not
	}
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 3 || m.GetFrom() == 3 }
	for range 300 { // RequestTicks is 70
		c.tick()
	}
	require.EqualValues(t, 1, read.n.Load(), "the read has ended")
}

// If a snapshot cannot be sent (no space at the receiver, or it is receiving another one), the
// leader must not try again at every heartbeat: each attempt costs a flush and a copy of the
// store.
func TestSnapshot_IsNotRetriedAtEveryHeartbeat(t *testing.T) {
	c, _, _ := behind(t)
	tries := 0
	c.lose = func(m *raftpb.Message) bool {
		if m.GetType() == raftpb.MsgSnap {
			tries++
			return true
		}
		return false
	}
	for range 100 { // ten seconds
		c.tick()
	}
	t.Logf("%d copies in 100 ticks", tries)
	require.LessOrEqual(t, tries, 20)
}
