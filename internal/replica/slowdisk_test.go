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

// busyState is a State that may have to wait for the disk.
type busyState struct{ State }

func (busyState) Busy() bool { return true }

func TestLeader_TransfersLeadershipIfItsApplyStageStalls(t *testing.T) {
	core, _, receive := sendingSnapshot(t, 10)
	stages, transfers, repeats := &heldApplies{atOnce: core.stages.(*atOnce)}, 0, false
	core.stages, core.c.State, core.c.SlowAppend = stages, busyState{core.c.State}, time.Second
	core.c.Send = func(messages []*raftpb.Message) {
		for _, m := range messages {
			if m.GetType() == raftpb.MsgTimeoutNow && !repeats {
				require.EqualValues(t, 2, m.GetTo())
				transfers++
			}
		}
	}
	tick := func(n int64) {
		for range n {
			repeats = core.c.Node.Status().Transferring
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
		receive(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(2), Index: new(index)})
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
	var reads uint64
	staged := func(runningRead func() uint64) func(*stepped) {
		return func(f *stepped) {
			f.core.c.MayBlock = func([]byte, func(uint64) bool) bool { return true }
			f.core.c.RunningRead = runningRead
			f.commit(2, 1)
		}
	}
	for name, c := range map[string]struct {
		begin    func(*stepped)
		timeouts int64
	}{
		"loop":          {func(f *stepped) { f.core.Tick() }, 1}, // a tick is missed only when the next one comes
		"append stage":  {func(f *stepped) { f.core.appends.lastSync = time.Second; f.commit(2, 1) }, 1},
		"busy state":    {func(f *stepped) { f.busy = true; f.commit(2, 1) }, 1},
		"large request": {staged(func() uint64 { return 0 }), longApply},
		"many reads":    {staged(func() uint64 { reads++; return reads }), longApply},
		"one read": {func(f *stepped) {
			staged(func() uint64 { return 1 })(f)
			f.core.Tick() // it finds the read
			require.NoError(t, f.core.Turn())
		}, 1},
		"install": {func(f *stepped) {
			f.receive(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
				Index: proto.Uint64(9), Term: proto.Uint64(1), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}},
			}}})
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStepped(t)
			f.commit(1, 1)
			f.runStages()
			c.begin(f)
			for range c.timeouts*f.core.c.RequestTicks + 1 {
				require.False(t, f.core.Stalled())
				if f.core.Tick(); name != "loop" {
					require.NoError(t, f.core.Turn())
				}
			}
			require.True(t, f.core.Stalled())

			f.runStages()
			f.core.Tick()
			require.NoError(t, f.core.Turn())
			require.False(t, f.core.Stalled())
		})
	}
}
