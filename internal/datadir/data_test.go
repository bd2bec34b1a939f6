package datadir

import (
	"errors"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// fillLog appends entries of one term up to last, and syncs them. The member has voted for 1 in that term.
func fillLog(t *testing.T, d *Data, term, last uint64) {
	t.Helper()
	b := wal.Batch{HardState: &raftpb.HardState{Term: &term, Vote: new(uint64(1)), Commit: new(uint64(2))}}
	for index := d.Log.Last().Index + 1; index <= last; index++ {
		b.Entries = append(b.Entries, &raftpb.Entry{Index: new(index), Term: &term})
	}
	require.NoError(t, errors.Join(d.Log.Append(b), d.Log.Sync()))
}

// setApplied durably records the last applied entry.
func setApplied(t *testing.T, d *Data, index, term uint64) {
	t.Helper()
	b := d.Store().NewBatch()
	b.SetApplied(store.Applied{Index: index, Term: term})
	require.NoError(t, errors.Join(b.Commit(), d.Store().Flush()))
}

// cutPower closes d, and returns its disk as it would be after a power cut before that.
func cutPower(t *testing.T, d *Data, fs *disk.FS) *disk.FS {
	t.Helper()
	image := fs.CrashImage(disk.LoseAll{})
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	return image
}

// The term of the leader is written after its snapshot is installed, so a crash can lose it.
func TestOpen_RaisesTheTermToThatOfTheSnapshot(t *testing.T) {
	at := wal.Position{Index: 9, Term: 3}
	for name, c := range map[string]struct {
		term, wantVote uint64
		reset          bool
	}{
		"before the reset":        {term: 2},
		"after the reset":         {term: 2, reset: true},
		"with a vote in the term": {term: 3, reset: true, wantVote: 1},
	} {
		t.Run(name, func(t *testing.T) {
			fs := disk.New()
			d := openMember(t, fs, 2)
			fillLog(t, d, c.term, 4)
			require.NoError(t, errors.Join(d.Log.Append(wal.Batch{Installing: &wal.Installing{Position: at}}), d.Log.Sync()))
			setApplied(t, d, at.Index, at.Term)
			if c.reset {
				require.NoError(t, d.Log.Reset(at))
			}
			fs = cutPower(t, d, fs)
			d = openMember(t, fs, 2)
			onDisk, err := wal.Read(cutPower(t, d, fs), "data/log")
			require.NoError(t, err)
			for _, h := range []*raftpb.HardState{d.Recovered.HardState, onDisk.HardState} {
				require.Equal(t, []uint64{3, c.wantVote, 9}, []uint64{h.GetTerm(), h.GetVote(), h.GetCommit()})
			}
		})
	}
}

// After an interrupted install, the member may reach the entry of the snapshot through its log.
func TestOpen_CancelsAnInstallThatHasNotBegun(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 2)
	require.NoError(t, errors.Join(d.Log.Append(wal.Batch{Installing: &wal.Installing{Index: 9, Term: 3}}), d.Log.Sync()))
	fs = cutPower(t, d, fs)
	d = openMember(t, fs, 2)
	fillLog(t, d, 3, 12)
	setApplied(t, d, 9, 3)
	d = openMember(t, cutPower(t, d, fs), 2)
	require.EqualValues(t, 12, d.Log.Last().Index)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// The log has the entries 6 to 8, of term 2.
func TestOpen_RefusesAStoreThatDoesNotFitTheLog(t *testing.T) {
	for want, applied := range map[string]wal.Position{
		"the store ends at entry 4 and the log begins after 5":  {Index: 4, Term: 2},
		"the store ends at entry 9 and the log at 8":            {Index: 9, Term: 2},
		"entry 7 has term 1 in the store and term 2 in the log": {Index: 7, Term: 1},
	} {
		fs := disk.New()
		d, err := Open(faultyOptions(fs, 1))
		require.NoError(t, err)
		fillLog(t, d, 2, 5)
		require.NoError(t, d.Log.Reset(wal.Position{Index: 5, Term: 2}))
		for index := uint64(6); index <= 8; index++ {
			require.NoError(t, d.Log.Append(wal.Batch{Entries: []*raftpb.Entry{{Index: &index, Term: new(uint64(2))}}}))
		}
		require.NoError(t, d.Log.Sync())
		setApplied(t, d, applied.Index, applied.Term)
		_, err = Open(faultyOptions(cutPower(t, d, fs), 1))
		require.ErrorContains(t, err, want)
	}
}

// Open deletes nothing unless it is certain which store is in force.
func TestOpen_KeepsTheFilesWithoutAValidPointer(t *testing.T) {
	const current, first = "data/member/current", "data/member/store-1"
	for want, damage := range map[string]func(*disk.FS) error{
		"is damaged":           func(fs *disk.FS) error { return fs.Flip(current, int64(len(storePrefix)), 2) },
		"store-1 is not empty": func(fs *disk.FS) error { return fs.Remove(current) },
		"holds a log but current is missing": func(fs *disk.FS) error {
			return errors.Join(fs.Remove(current), fs.Rename(first, "data/member/store-3-9-1"))
		},
		syscall.EIO.Error(): func(fs *disk.FS) error { // a killed process may not have synced the pointer
			err := errors.Join(fs.MkdirAll("data/member/store-3-9-1", 0o700), fs.WriteFile(current, []byte(pointer("store-3-9-1"))))
			fs.Inject(func(op disk.Op, _ string) error { return map[disk.Op]error{disk.OpSyncDir: syscall.EIO}[op] })
			return err
		},
	} {
		fs := disk.New()
		d, err := Open(faultyOptions(fs, 1))
		require.NoError(t, err)
		fs = cutPower(t, d, fs)
		require.NoError(t, damage(fs))
		before := fs.Used()
		_, err = Open(faultyOptions(fs, 1))
		require.ErrorContains(t, err, want)
		require.Equal(t, before, fs.Used(), want)
	}
}

func TestOpen_KeptBytesLimitOnlyAppliedEntries(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 2)
	b := wal.Batch{HardState: &raftpb.HardState{Term: new(uint64(12)), Commit: new(uint64(9))}}
	for index := d.Log.Last().Index + 1; index <= 12; index++ {
		b.Entries = append(b.Entries, &raftpb.Entry{Index: new(index), Term: new(index), Data: make([]byte, 100)})
	}
	require.NoError(t, errors.Join(d.Log.Append(b), d.Log.Sync()))
	setApplied(t, d, 9, 9)
	fs = cutPower(t, d, fs)
	for kept, prev := range map[int]uint64{0: 0, 99: 8, 200: 7, 350: 6, 1 << 20: 0} {
		d, err := Open(Options{FS: fs, Path: "data", Log: "data/log", KeptBytes: kept})
		require.NoError(t, err)
		require.Equal(t, wal.Position{Index: prev, Term: prev}, d.Recovered.Prev, kept)
		require.Len(t, d.Recovered.Entries, int(12-prev))
		require.Equal(t, prev+1, d.Recovered.Entries[0].GetIndex())
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	}
}

func TestOpen_UsesTheSpaceOfASpareSegment(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 1)
	require.NoError(t, d.Log.Prepare())
	killed := fs.KillImage()
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))

	killed.SetCapacity(killed.Used())
	d = openMember(t, killed, 1)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}
