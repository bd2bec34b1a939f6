package peer

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestPipeline_KeepsOnlyTheNewestPeriodicMessage(t *testing.T) {
	for _, typ := range []raftpb.MessageType{raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgApp} {
		p := &pipeline{queue: newQueue(pipelineMessages, queueBytes)}
		p.mu.workers = pipelineWorkers // all are busy
		for i := range uint64(100) {
			require.True(t, p.send(&raftpb.Message{Type: &typ, Commit: &i}))
		}
		for range 2 {
			require.True(t, p.send(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(uint64(7)), Entries: []*raftpb.Entry{{}}}))
			require.True(t, p.send(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(uint64(7))}))
		}
		waiting := p.queue.close()
		require.Len(t, waiting, 4)
		require.EqualValues(t, 99, waiting[0].m.GetCommit())
	}
}

func TestPipeline_PostsNoAppendBesideALargeOne(t *testing.T) {
	p := &pipeline{queue: newQueue(pipelineMessages, queueBytes)}
	p.mu.workers = pipelineWorkers // the test takes their part
	appendOf := func(bytes int) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{Data: make([]byte, bytes)}}}
	}
	large, second, small, heartbeat := appendOf(largeAppend), appendOf(largeAppend), appendOf(1), beat(1, 2, 0)
	for _, m := range []*raftpb.Message{large, second, small, heartbeat, small} {
		require.True(t, p.send(m))
	}
	take := func(previous item, want *raftpb.Message) item {
		t.Helper()
		it, _ := p.next(previous)
		require.Same(t, want, it.m)
		return it
	}
	posted := take(item{}, large)
	take(take(item{}, heartbeat), nil)
	posted = take(posted, second)
	take(item{}, nil)
	take(posted, small)
	take(item{}, small)
}

func TestPipeline_TakesAHeartbeatWhenAppendsFillIt(t *testing.T) {
	p := &pipeline{queue: newQueue(pipelineMessages, queueBytes)}
	p.mu.workers = pipelineWorkers // all are busy
	for i := range uint64(pipelineMessages + 1) {
		require.Equal(t, i < pipelineMessages, p.send(appOf(1, 2, 3, i, 1, 1)))
	}
	require.True(t, p.send(beat(1, 2, 0)))
}
