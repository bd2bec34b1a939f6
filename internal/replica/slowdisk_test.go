package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
)

// heldApplies runs the apply stage only when the test does.
type heldApplies struct {
	*atOnce
	tasks []*raft.Apply
}

func (s *heldApplies) InPlace() bool          { return false }
func (s *heldApplies) Apply(task *raft.Apply) { s.tasks = append(s.tasks, task) }

func TestLeader_TransfersLeadershipIfItsApplyStageStalls(t *testing.T) {
	core, _, receive := sendingSnapshot(t, 10)
	stages, transfers := &heldApplies{atOnce: core.stages.(*atOnce)}, 0
	core.stages, core.c.SlowAppend = stages, time.Second
	core.c.Send = func(messages []*raftpb.Message) {
		for _, m := range messages {
			if m.GetType() == raftpb.MsgTimeoutNow {
				require.EqualValues(t, 2, m.GetTo())
				transfers++
			}
		}
	}
	tick := func(n int64) {
		for range n {
			core.Tick()
			receive(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(2)})
		}
	}
	limit := core.c.RequestTicks
	tick(2 * limit)
	require.Zero(t, transfers, "an idle stage")

	for index := uint64(7); index <= 8; index++ {
		require.NoError(t, core.Propose(index, []byte("a"), make(answered, 1)))
		require.NoError(t, core.Turn())
		receive(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(2), Index: proto.Uint64(index)})
	}
	require.Len(t, stages.tasks, 2)
	tick(limit)
	core.ApplyEntries(stages.tasks[0])
	tick(limit)
	require.Zero(t, transfers, "a stage that is slow, but finishes tasks")

	tick(1)
	require.Equal(t, 1, transfers)
	tick(limit)
	require.Equal(t, 1, transfers, "member 2 has not taken over")
	tick(1)
	require.Equal(t, 2, transfers)
}

func TestStalled_AfterATimeoutWithoutProgress(t *testing.T) {
	for _, stuck := range []string{"loop", "append stage", "apply stage"} {
		t.Run(stuck, func(t *testing.T) {
			f := newStepped(t)
			f.commit(1, 1)
			f.runStages()
			tick := func(n int64) {
				for range n {
					f.core.Tick()
					if stuck != "loop" {
						require.NoError(t, f.core.Turn())
					}
				}
			}
			switch stuck {
			case "loop":
				tick(1) // a tick is missed only when the next one comes
			case "append stage":
				f.core.appends.lastSync = time.Second
				f.commit(2, 1)
				require.Equal(t, [2]int{1, 0}, [2]int{f.core.appends.running, f.core.applying})
			case "apply stage":
				f.busy = true
				f.commit(2, 1)
				require.Equal(t, [2]int{0, 1}, [2]int{f.core.appends.running, f.core.applying})
			}
			tick(f.core.c.RequestTicks)
			require.False(t, f.core.Stalled())
			tick(1)
			require.True(t, f.core.Stalled())

			f.runStages()
			f.core.Tick()
			require.NoError(t, f.core.Turn())
			require.False(t, f.core.Stalled())
		})
	}
}
