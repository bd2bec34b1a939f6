package upstream

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/member"
)

func TestConfiguration_FollowsSnapshotAndChanges(t *testing.T) {
	fs := vfs.NewMem()
	require.NoError(t, fs.MkdirAll("snap", 0o700))
	at := &raftpb.SnapshotMetadata{Index: proto.Uint64(10), Term: proto.Uint64(2), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3, 4}, Learners: []uint64{5, 6}}}
	require.NoError(t, WriteSnapshot(fs, "snap", &member.View{}, at))
	l := &Log{Snapshot: 10}
	log := func(c *raftpb.ConfChange, err error) {
		require.NoError(t, err)
		data, err := proto.Marshal(c)
		require.NoError(t, err)
		l.changes = append(l.changes, &raftpb.Entry{Index: new(11 + uint64(len(l.changes))), Data: data})
	}
	log(member.Promote(5))
	log(member.Remove(2), nil)
	log(member.Add(member.Member{ID: 7, Learner: true}))
	log(member.Remove(7), nil)
	log(member.Promote(7)) // refused
	log(member.Promote(8)) // refused
	const applied = 16
	log(member.Promote(6))
	log(member.Remove(3), nil) // the database has it
	log(member.Remove(4), nil) // it may never be committed

	c, err := l.Configuration(fs, "snap", applied, []uint64{2, 3, 7})
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 4, 5}, c.Voters)
	require.Subset(t, c.Learners, []uint64{2, 3, 6, 7})
	require.NotContains(t, c.Learners, uint64(8))

	l.Snapshot = 11
	c, err = l.Configuration(fs, "snap", applied, nil)
	require.NoError(t, err)
	require.Nil(t, c, "there is no file")
}
