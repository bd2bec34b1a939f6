package service

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/member"
)

// A change waits until an earlier one is applied. Its client gives up meanwhile, and may make a newer change at another member.
func TestMembershipChange_IsDroppedIfItEndsWhileItIsHeld(t *testing.T) {
	f := newForgetful(t)
	var arrived atomic.Bool
	f.replace = func(*raftpb.ConfChange) *raftpb.ConfChange { arrived.Store(true); return nil }
	earlier, err := member.Update(2, []string{"http://127.0.0.1:4"})
	require.NoError(t, err)
	earlier.Id = new(uint64(1)) // as in f.log
	data, err := proto.Marshal(earlier)
	require.NoError(t, err)
	uncommitted := &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Term: new(uint64(2)), Index: new(f.mu.last + 1), Data: data}
	f.send(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(f.mu.last), LogTerm: new(f.mu.term), Entries: []*raftpb.Entry{uncommitted}})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answer := make(chan error, 1)
	go func() {
		r := &pb.MemberUpdateRequest{ID: 3, PeerURLs: []string{"http://127.0.0.1:5"}}
		answer <- f.conn.Invoke(ctx, "/etcdserverpb.Cluster/MemberUpdate", r, &pb.MemberUpdateResponse{})
	}()
	require.Eventually(t, func() bool { return f.service.Gauges().ProposalsPending == 1 }, time.Minute, time.Millisecond)
	cancel()
	require.Error(t, <-answer)
	// A connection handles its frames in order.
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.Cluster/MemberList", &pb.MemberListRequest{}, &pb.MemberListResponse{}))
	require.False(t, arrived.Load(), "the change is held")

	f.log(earlier)
	require.Eventually(t, func() bool { f.replica.Tick(); return f.service.Gauges().ProposalsPending == 0 }, time.Minute, time.Millisecond)
	require.False(t, arrived.Load(), "the change was proposed after its call had ended")
}
