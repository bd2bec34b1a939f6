package state

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/member"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// Raft treats the recovered entries as durable, so the store may apply and flush them before the next sync of the log.
func TestForceNewCluster_SurvivesAPowerCut(t *testing.T) {
	joined := installed(t)
	a, _, err := joined.Data.Store().Applied()
	require.NoError(t, err)
	require.NoError(t, joined.Data.Log.Reset(wal.Position{Index: a.Index, Term: a.Term}))
	fs := joined.options.Data.FS.(*disk.FS).KillImage()
	s, err := start(fs, "")
	require.NoError(t, err)
	gone, err := s.ForceNewCluster()
	require.NoError(t, err)
	require.Len(t, gone, 3)
	require.Equal(t, a.Term, s.Data.Log.Last().Term, "the member has crashed before it wrote the term of its snapshot")
	image := fs.CrashImage(disk.LoseAll{})
	require.NoError(t, stop(s))

	s, err = start(image, "")
	require.NoError(t, err)
	require.Len(t, s.View().Members.Members, 1)
	require.Equal(t, s.View().Applied, s.Data.Recovered.HardState.GetCommit())

	// The member is alone now, but its last change of the configuration lacks the commit.
	change, err := proto.Marshal(member.Remove(gone[0].ID))
	require.NoError(t, err)
	last := &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Index: new(s.View().Applied + 1), Term: &a.Term, Data: change}
	require.NoError(t, s.Data.Log.Append(wal.Batch{Entries: []*raftpb.Entry{last}}))
	require.NoError(t, stop(s))
	s, err = start(image, "")
	require.NoError(t, err)
	_, err = s.ForceNewCluster()
	require.NoError(t, err)
	require.Equal(t, last.GetIndex(), s.Data.Recovered.HardState.GetCommit())
	require.NoError(t, stop(s))
}

func TestForceNewCluster_NamesTheReasonOfARefusal(t *testing.T) {
	_, err := joining(t, 1, 2).ForceNewCluster()
	require.ErrorContains(t, err, "member 2 has not received the data of its cluster")

	s := installed(t)
	a, _, err := s.Data.Store().Applied()
	require.NoError(t, err)
	change, err := proto.Marshal(member.Remove(s.Data.Identity.MemberID))
	require.NoError(t, err)
	s.Data.Applied, s.Data.Recovered.Prev = a, wal.Position{Index: a.Index, Term: a.Term}
	s.Data.Recovered.Entries = []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum(), Index: new(a.Index + 1), Term: &a.Term, Data: change}}
	_, err = s.ForceNewCluster()
	require.ErrorContains(t, err, "was removed from its cluster")
}
