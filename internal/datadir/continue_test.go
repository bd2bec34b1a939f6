package datadir

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/wal"
)

func TestContinueLog_TakesMoreThanOneBatch(t *testing.T) {
	const entries, term = 33, 2
	data := make([]byte, wal.MaxBatchBytes/(entries-1))
	begin := &Beginning{HardState: &raftpb.HardState{Term: proto.Uint64(term), Commit: proto.Uint64(1 + entries)}}
	for i := range uint64(entries) {
		begin.Entries = append(begin.Entries, &raftpb.Entry{Index: new(2 + i), Term: proto.Uint64(term), Data: data})
	}
	o := wal.Options{FS: vfs.Default, Dir: t.TempDir(), NoSync: true}
	require.NoError(t, continueLog(o, wal.Position{Index: 1, Term: 1}, begin))
	l, recovered, err := wal.Open(o)
	require.NoError(t, err)
	defer l.Close()
	require.Equal(t, entries, len(recovered.Entries))
	require.EqualValues(t, 1+entries, recovered.HardState.GetCommit())
}
