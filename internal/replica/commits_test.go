package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

type commitCounter struct {
	told
	commits int
}

func (c *commitCounter) Committed() { c.commits++ }

// One batch gets the indexes 7 to 9.
func TestCommitted_IsCalledOnceAtTheIndexOfItsEntry(t *testing.T) {
	core, state, receive := sendingSnapshot(t, 1000)
	core.c.State, core.stages = busyState{state}, &heldApplies{atOnce: &atOnce{core: core}}
	var callers [3]commitCounter
	for i := range callers {
		require.NoError(t, core.ProposeInTerm(4, uint64(i+1), []byte("a"), &callers[i]))
	}
	require.NoError(t, core.Turn())
	for i, want := range [][]int{{0, 0, 0}, {1, 0, 0}, {1, 1, 0}, {1, 1, 1}} {
		receive(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(uint64(2)), Index: new(uint64(6 + i))})
		core.Tick()
		require.NoError(t, core.Turn())
		require.Equal(t, want, []int{callers[0].commits, callers[1].commits, callers[2].commits})
	}
	require.Empty(t, core.awaited)
}
