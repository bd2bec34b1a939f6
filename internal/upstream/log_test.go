package upstream

import (
	"bytes"
	"encoding/binary"
	"fmt"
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

// Each of three writes has two entries with zeros in their values, and a HardState. Only the last write can be torn.
func TestReadLog_DistinguishesDamageFromATornEnd(t *testing.T) {
	var w writer
	var starts []int
	w.record(sumRecord, nil)
	value := append(bytes.Repeat([]byte{1}, 2048), make([]byte, 2048)...)
	for index := uint64(1); index <= 6; index++ {
		starts = append(starts, len(w.b))
		require.NoError(t, w.message(entryRecord, &raftpb.Entry{Index: &index, Data: value}))
		if index%2 == 0 {
			require.NoError(t, w.message(stateRecord, &raftpb.HardState{Commit: &index}))
		}
	}
	for name, damage := range map[string]func(b []byte, at int){
		"a changed value":  func(b []byte, at int) { b[at+100]++ },
		"a changed length": func(b []byte, at int) { b[at+5]++ },
		"a lost sector":    func(b []byte, at int) { clear(b[at/512*512+1024:][:512]) },
		"a lost length":    func(b []byte, at int) { clear(b[at : at/512*512+512]) },
	} {
		t.Run(name, func(t *testing.T) {
			read := func(entry int) (*Log, error) {
				fs, b := disk.New(), append(bytes.Clone(w.b), make([]byte, 4096)...)
				damage(b, starts[entry-1])
				require.NoError(t, fs.WriteFile("0000000000000000-0000000000000000.wal", b))
				return ReadLog(fs, ".", 0)
			}
			for entry := 5; entry <= 6; entry++ {
				log, err := read(entry)
				require.NoError(t, err)
				require.Len(t, log.Entries, entry-1)
			}
			for entry := 1; entry <= 3; entry++ {
				_, err := read(entry)
				require.ErrorContains(t, err, fmt.Sprintf("the record at byte %d is damaged", starts[entry-1]))
			}
		})
	}
}

// A HardState that changes only the commit index is not synced, so a torn end may have several writes.
func TestReadLog_TornEndAfterUnsyncedCommits(t *testing.T) {
	var w writer
	w.record(sumRecord, nil)
	for commit := range uint64(100) {
		require.NoError(t, w.message(stateRecord, &raftpb.HardState{Commit: &commit}))
	}
	require.NoError(t, w.message(entryRecord, &raftpb.Entry{Index: proto.Uint64(101)}))
	require.NoError(t, w.message(stateRecord, &raftpb.HardState{Commit: proto.Uint64(101)}))
	clear(w.b[512:1024])
	fs := disk.New()
	require.NoError(t, fs.WriteFile("0000000000000000-0000000000000000.wal", w.b))
	log, err := ReadLog(fs, ".", 100)
	require.NoError(t, err)
	require.Empty(t, log.Entries)
}

// The log has the entries 1 to 5 of term 3, and then a snapshot at entry 2.
func TestReadLog_ASnapshotOfAnotherTermDiscardsLaterEntries(t *testing.T) {
	for name, c := range map[string]struct {
		snapshotTerm, after, term uint64
		entries                   int
	}{
		"the member's own snapshot":      {snapshotTerm: 3, after: 2, term: 3, entries: 3},
		"a later term":                   {snapshotTerm: 4, after: 2, term: 4},
		"an earlier term":                {snapshotTerm: 2, after: 2, term: 2},
		"a database after the snapshot":  {snapshotTerm: 4, after: 3},
		"a database before the snapshot": {snapshotTerm: 4, after: 1, term: 3, entries: 4},
	} {
		var w writer
		w.record(sumRecord, nil)
		for index := uint64(1); index <= 5; index++ {
			require.NoError(t, w.message(entryRecord, &raftpb.Entry{Index: &index, Term: proto.Uint64(3)}))
		}
		w.record(snapshotRecord, appendNumbers(nil, 2, c.snapshotTerm))
		fs := disk.New()
		require.NoError(t, fs.WriteFile("0000000000000000-0000000000000000.wal", w.b))
		log, err := ReadLog(fs, ".", c.after)
		require.NoError(t, err)
		require.Len(t, log.Entries, c.entries, name)
		require.Equal(t, c.term, log.Term, name)
	}
}

// A record with a correct checksum is not torn, even if its value has a sector of zeros.
func TestReadLog_RefusesAGapBeforeAValueOfZeros(t *testing.T) {
	fs := disk.New()
	entries := []*raftpb.Entry{{Index: proto.Uint64(5), Data: make([]byte, 2048)}}
	require.NoError(t, WriteLog(fs, ".", &Log{Entries: entries, HardState: &raftpb.HardState{Commit: proto.Uint64(5)}}, nil))
	_, err := ReadLog(fs, ".", 2)
	require.ErrorContains(t, err, "entry 5 follows entry 2")
}
