package peer

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestPipeline_KeepsOnlyTheNewestHeartbeat(t *testing.T) {
	for _, typ := range []raftpb.MessageType{raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp} {
		p := &pipeline{queue: newQueue(pipelineMessages, queueBytes)}
		p.mu.workers = pipelineWorkers // all are busy
		for i := range uint64(100) {
			require.True(t, p.send(&raftpb.Message{Type: &typ, Commit: &i}))
		}
		for range 2 {
			require.True(t, p.send(&raftpb.Message{Type: raftpb.MsgApp.Enum()}))
		}
		waiting := p.queue.close()
		require.Len(t, waiting, 3)
		require.EqualValues(t, 99, waiting[0].m.GetCommit())
	}
}
