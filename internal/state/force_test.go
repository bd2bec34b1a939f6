package state

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// Raft treats the recovered entries as durable, so the store may apply and flush them before the next sync of the log.
func TestForceNewCluster_SurvivesAPowerCut(t *testing.T) {
	joined := installed(t)
	a, _, err := joined.Data.Store().Applied()
	require.NoError(t, err)
	require.NoError(t, joined.Data.Log.Append(wal.Batch{HardState: &raftpb.HardState{Term: &a.Term}}))
	require.NoError(t, joined.Data.Log.Reset(wal.Position{Index: a.Index, Term: a.Term}))
	fs := joined.options.Data.FS.(*disk.FS).KillImage()
	s, err := start(fs, "")
	require.NoError(t, err)
	gone, err := s.ForceNewCluster()
	require.NoError(t, err)
	require.Len(t, gone, 3)
	image := fs.CrashImage(disk.LoseAll{})
	require.NoError(t, stop(s))

	s, err = start(image, "")
	require.NoError(t, err)
	require.Len(t, s.View().Members.Members, 1)
	require.Equal(t, s.View().Applied, s.Data.Recovered.HardState.GetCommit())
	require.NoError(t, stop(s))
}
