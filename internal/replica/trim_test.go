package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestFirstNeeded_IgnoresHeartbeatsOfAnEarlierTerm(t *testing.T) {
	core, _ := follower(t, nil)
	for _, step := range []struct{ term, index, want uint64 }{{1, 5, 5}, {2, 7, 7}, {1, 0, 7}, {2, 0, 0}} {
		require.NoError(t, core.Receive(&raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: &step.term, Index: &step.index,
		}))
		require.NoError(t, core.Turn())
		require.Equal(t, step.want, core.firstNeeded)
	}
}
