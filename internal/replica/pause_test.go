package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
)

func TestProposal_IsHeldAfterALongPause(t *testing.T) {
	core, sent := follower(t, func(uint64) bool { return true })
	var now time.Duration
	core.c.Now, core.c.LongPause = func() time.Duration { return now }, time.Second
	proposeAfter := func(pause time.Duration, id uint64) {
		now += pause
		require.NoError(t, core.Propose(id, []byte("a"), make(answered, 1)))
		require.NoError(t, core.Turn())
	}
	proposeAfter(time.Minute, 1)
	proposeAfter(time.Second, 2)
	require.Len(t, *sent, 2, "neither the start nor a short pause holds a proposal")

	proposeAfter(2*time.Second, 3)
	for range pauseTicks {
		require.Len(t, *sent, 2)
		core.Tick()
		require.NoError(t, core.Turn())
	}
	require.Len(t, *sent, 3)
}

// heldAppends never finishes an append.
type heldAppends struct{ *atOnce }

func (heldAppends) Append([]*raft.Append) {}

func TestLeader_DoesNotMistakeAPauseForASlowDisk(t *testing.T) {
	core, _, receive := sendingSnapshot(t, 10)
	now := time.Hour
	core.stages, core.c.Now = heldAppends{core.stages.(*atOnce)}, func() time.Duration { return now }
	core.c.SlowAppend, core.c.LongPause = time.Second, time.Second
	require.NoError(t, core.Propose(7, []byte("a"), make(answered, 1)))
	require.NoError(t, core.Turn())
	receive(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(2), Index: proto.Uint64(7)})
	tickAfter := func(d time.Duration) {
		now += d
		core.Tick()
		receive(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(2)})
	}
	tickAfter(5 * time.Second)
	for range 10 {
		tickAfter(100 * time.Millisecond)
		require.False(t, core.c.Node.Status().Transferring)
	}
	tickAfter(100 * time.Millisecond)
	require.True(t, core.c.Node.Status().Transferring, "the append has taken more than a second after the pause")
}
