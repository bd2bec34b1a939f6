package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
)

// The commit index on disk is 1, but the last run may have applied entry 2.
func TestStartup_ServesAfterTheWholeLogWithAnAgreeingLeader(t *testing.T) {
	node, err := raft.New(raft.Config{
		ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}},
		Entries: []*raftpb.Entry{entryOf(1, 1, nil), entryOf(1, 2, nil)}, HardState: &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))},
	})
	require.NoError(t, err)
	for status, serving := range map[raft.Status]bool{{Applied: 1, Agrees: true}: false, {Applied: 2}: false, {Applied: 2, Agrees: true}: true} {
		u := newStartup(node)
		u.advance(node, &Status{Status: status})
		require.Equal(t, serving, u.isServing, "%+v", status)
	}
}
