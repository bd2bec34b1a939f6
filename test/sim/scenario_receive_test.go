package sim

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// The sender of a snapshot loses the connection before it gets the answer, or another member
// becomes leader. It sends a newer snapshot while the first one is being installed, or is about
// to be.
func TestSnapshot_AnotherOneDuringTheInstall(t *testing.T) {
	c, leader, id := behind(t)
	third := c.holdInstall()
	c.put(leader, id, 10, 1)
	meta, err := leader.m.Checkpoint()
	require.NoError(t, err)
	body, err := leader.m.Open(meta)
	require.NoError(t, err)
	// As the transport does: receive, then deliver.
	if err := third.m.Receive(meta, body); err == nil {
		require.NoError(t, third.core.Receive(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(3)), Term: new(leader.core.Status().Term),
			Snapshot: &raftpb.Snapshot{Metadata: meta}}))
	}
	require.NoError(t, body.Close())
	require.NoError(t, third.core.Turn())
	third.core.InstallSnapshot(third.s.install[0])
	third.s.install = nil
	require.NoError(t, third.core.Turn(), "the member must not end")
}

// The same while the first one is being read into memory: its store must not be closed
// meanwhile.
func TestSnapshot_StoreStaysOpenDuringTheInstall(t *testing.T) {
	c, leader, id := behind(t)
	third := c.holdInstall()
	first := third.s.install[0].Snapshot
	next, err := third.data.Take(first.GetIndex(), first.GetTerm()) // as at the beginning of State.Install
	require.NoError(t, err)
	c.put(leader, id, 10, 1)
	meta, err := leader.m.Checkpoint()
	require.NoError(t, err)
	body, err := leader.m.Open(meta)
	require.NoError(t, err)
	_ = third.m.Receive(meta, body)
	var failed error
	func() {
		defer func() {
			if r := recover(); r != nil {
				failed = fmt.Errorf("panic: %v", r)
			}
		}()
		_, _, failed = next.Store.Applied() // as in the rest of State.Install
	}()
	require.NoError(t, failed)
}
