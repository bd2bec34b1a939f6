package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// A leader answers a barrier and is replaced before its log was compared. It may have lost entries,
// so its answer is not used, although the next leader has all of them.
func TestReadIndex_DropsTheAnswerOfAnUnprovenLeader(t *testing.T) {
	n := follower(t)
	answer := func(from, term, id, index uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgReadIndexResp.Enum(), From: new(from), Term: new(term), Index: new(index),
			Entries: []*raftpb.Entry{{Data: []byte{0, 0, 0, 0, 0, 0, 0, byte(id)}}}}
	}
	require.NoError(t, n.Step(heartbeatFrom(2, 5, 0)))
	require.True(t, n.ReadIndex(7))
	require.NoError(t, n.Step(answer(2, 5, 7, 1)))
	require.NoError(t, n.Step(heartbeatFrom(3, 6, 4)))
	require.True(t, n.Status().Agrees)
	_, _, reads := settle(t, n)
	require.Empty(t, reads)

	require.True(t, n.ReadIndex(8))
	require.NoError(t, n.Step(answer(3, 6, 8, 5)))
	_, _, reads = settle(t, n)
	require.Equal(t, []Read{{ID: 8, Index: 5}}, reads)
}
