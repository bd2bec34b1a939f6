package member

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestFollow_CorrectsMembersByRaft(t *testing.T) {
	v := View{Members: []Member{{ID: 1}, {ID: 2}, {ID: 3, Learner: true}, {ID: 4, Learner: true}, {ID: 5}}, Removed: []uint64{1, 6}}
	corrected, err := v.Follow(&raftpb.ConfState{Voters: []uint64{1, 3}, Learners: []uint64{4, 5, 6}})
	require.NoError(t, err)
	require.Equal(t, []uint64{2, 3}, corrected)
	require.Equal(t, []Member{{ID: 1}, {ID: 3}, {ID: 4, Learner: true}, {ID: 5}}, v.Members)
	require.Equal(t, []uint64{6}, v.Removed)

	_, err = v.Follow(&raftpb.ConfState{Voters: []uint64{1, 0xab}})
	require.ErrorContains(t, err, "member ab is a voter")
}
