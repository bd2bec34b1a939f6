package upstream

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/test/sim/disk"
)

// A member has got a snapshot of the leader, and no entry since. The databases of upstream's before 3.5 do not have the term.
func TestReadLog_TermOfASnapshot(t *testing.T) {
	fs := disk.New()
	at := &raftpb.SnapshotMetadata{Index: proto.Uint64(5), Term: proto.Uint64(3)}
	hard := &raftpb.HardState{Term: proto.Uint64(3), Commit: proto.Uint64(5)}
	require.NoError(t, WriteLog(fs, ".", &Log{ClusterID: 1, MemberID: 2, HardState: hard}, at))
	log, err := ReadLog(fs, ".", 5)
	require.NoError(t, err)
	require.EqualValues(t, 5, log.Snapshot)
	require.EqualValues(t, 3, log.Term)
}
