package upstream

import (
	"bytes"
	"encoding/binary"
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

// A power cut loses sectors of the file, wherever a record begins.
func TestRecord_WithALostSectorIsTorn(t *testing.T) {
	const at, size = 400, 304
	b := append(binary.LittleEndian.AppendUint64(nil, size), bytes.Repeat([]byte{0xff}, size)...)
	read := func() error {
		_, err := new(reader).record(bytes.NewReader(b), at, int64(len(b)))
		require.Error(t, err)
		return err
	}
	clear(b[513-at:])
	require.NotErrorIs(t, read(), errTorn)
	clear(b[512-at:])
	require.ErrorIs(t, read(), errTorn)
}

// A new leader overwrites entry 1, which also discards entry 2.
func TestReadLog_NoTermOfADiscardedEntry(t *testing.T) {
	fs := disk.New()
	entry := func(index, term uint64) *raftpb.Entry { return &raftpb.Entry{Index: &index, Term: &term} }
	entries := []*raftpb.Entry{entry(1, 2), entry(2, 2), entry(1, 3)}
	require.NoError(t, WriteLog(fs, ".", &Log{Entries: entries, HardState: &raftpb.HardState{Term: proto.Uint64(3)}}, nil))
	log, err := ReadLog(fs, ".", 2)
	require.NoError(t, err)
	require.Zero(t, log.Term)
}
