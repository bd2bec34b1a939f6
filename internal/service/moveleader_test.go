package service

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
)

// The request timeout grows with the election timeout. A fixed limit could end the call while the transfer continues.
func TestMoveLeader_EndsWithTheRequestTimeout(t *testing.T) {
	f := follow(t)
	deliver := func(m *raftpb.Message, term uint64) {
		m.From, m.To, m.Term = proto.Uint64(2), proto.Uint64(1), new(term)
		require.NoError(t, f.replica.Deliver(m))
	}
	require.Eventually(t, func() bool {
		deliver(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}, 2)
		return f.replica.Status().Term == 3
	}, time.Minute, time.Millisecond)
	deliver(&raftpb.Message{Type: raftpb.MsgVoteResp.Enum()}, 3)
	require.Eventually(t, func() bool { return f.replica.Status().IsLeader }, time.Minute, time.Millisecond)

	f.service.c.RequestTimeout = time.Millisecond
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	require.ErrorIs(t, f.service.transferLeadership(ctx, 3), errs.TimeoutLeaderTransfer)
	require.NoError(t, ctx.Err(), "the call waited for the deadline of its client")
}
