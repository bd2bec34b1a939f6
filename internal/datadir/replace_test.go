package datadir

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// The received state ends at entry 9 of term 3. The log of the member has entries of one term up to last.
func TestReplace_KeepsResetsOrRefusesByTheLog(t *testing.T) {
	from := openMember(t, disk.New(), 1)
	archive := archiveOf(t, from)
	require.NoError(t, errors.Join(from.Log.Close(), from.Close()))
	for name, tc := range map[string]struct {
		term, last, commit uint64
		wantApplied        uint64
		wantLast           uint64 // the end of the log after the next start
	}{
		"the log has the entry":                   {term: 3, last: 12, commit: 10, wantApplied: 9, wantLast: 12},
		"the log ends before the entry":           {term: 3, last: 6, commit: 6, wantApplied: 9, wantLast: 9},
		"the log has another entry":               {term: 2, last: 12, commit: 8, wantApplied: 9, wantLast: 9},
		"the log has another entry, as committed": {term: 2, last: 12, commit: 9, wantApplied: 0, wantLast: 12},
	} {
		t.Run(name, func(t *testing.T) {
			fs := disk.New()
			d := openMember(t, fs, 2)
			restart := func() {
				require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
				d = openMember(t, fs, 2)
			}
			b := wal.Batch{HardState: &raftpb.HardState{Term: new(uint64(3)), Commit: new(tc.commit)}}
			for index := uint64(len(d.Recovered.Entries)) + 1; index <= tc.last; index++ {
				b.Entries = append(b.Entries, &raftpb.Entry{Index: new(index), Term: new(tc.term)})
			}
			require.NoError(t, errors.Join(d.Log.Append(b), d.Log.Sync()))
			restart()

			require.NoError(t, d.ReceiveReplacement(9, 3, bytes.NewReader(archive)))
			if err := d.Replace(9, 3); tc.wantApplied == 0 {
				require.ErrorContains(t, err, "where it is committed")
			} else {
				require.NoError(t, err)
			}
			restart()
			require.Equal(t, tc.wantApplied, d.Applied.Index)
			require.Equal(t, tc.wantLast, d.Recovered.Prev.Index+uint64(len(d.Recovered.Entries)))
			require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
		})
	}
}

// A member that is killed after a repair still has the alarm. Its next start receives the same state.
func TestReplace_CanBeRepeatedAtTheSameEntry(t *testing.T) {
	from := openMember(t, disk.New(), 1)
	archive := archiveOf(t, from)
	require.NoError(t, errors.Join(from.Log.Close(), from.Close()))
	fs := disk.New()
	d := openMember(t, fs, 2)
	restart := func() {
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
		d = openMember(t, fs, 2)
		require.EqualValues(t, 9, d.Applied.Index)
	}
	for range 3 {
		require.NoError(t, d.ReceiveReplacement(9, 3, bytes.NewReader(archive)))
		require.NoError(t, d.Replace(9, 3))
		restart()
		require.Error(t, d.ReceiveReplacement(9, 3, bytes.NewReader(archive[:len(archive)/2])))
		restart() // the failed transfer has not touched the store in force
	}
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// The log has the entries up to 12, of term 2. The commit index on disk is 2.
func TestReplace_RefusesAStateThatContradictsAppliedEntries(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 2)
	archive := archiveOf(t, d)
	fillLog(t, d, 2, 12)
	setApplied(t, d, 9, 2)
	d = openMember(t, cutPower(t, d, fs), 2)
	require.NoError(t, d.ReceiveReplacement(9, 3, bytes.NewReader(archive)))
	require.ErrorContains(t, d.Replace(9, 3), "where it is committed")
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// The state ends at entry 9, after the end of the log.
func TestReplace_SurvivesAPowerCut(t *testing.T) {
	from, fs := openMember(t, disk.New(), 1), disk.New()
	d := openMember(t, fs, 2)
	require.NoError(t, d.ReceiveReplacement(9, 3, bytes.NewReader(archiveOf(t, from))))
	require.NoError(t, d.Replace(9, 3))
	d = openMember(t, cutPower(t, d, fs), 2)
	require.Equal(t, wal.Position{Index: 9, Term: 3}, d.Recovered.Prev)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close(), from.Log.Close(), from.Close()))
}

// A repair tries the next member only if the transfer fails, so the transfer must refuse the state of a lagging member.
func TestReceiveReplacement_RefusesAStateFromBeforeTheLog(t *testing.T) {
	from, fs := openMember(t, disk.New(), 1), disk.New()
	archive := archiveOf(t, from)
	d := openMember(t, fs, 2)
	require.NoError(t, d.ReceiveReplacement(9, 3, bytes.NewReader(archive)))
	require.NoError(t, d.Replace(9, 3))
	d = openMember(t, cutPower(t, d, fs), 2)

	err := d.ReceiveReplacement(8, 3, bytes.NewReader(archive))
	require.EqualError(t, err, "the state ends at entry 8, and the log of this member begins after entry 9")
	require.NoError(t, d.ReceiveReplacement(9, 3, bytes.NewReader(archive)))
	require.NoError(t, d.Replace(9, 3))
	require.NoError(t, errors.Join(d.Log.Close(), d.Close(), from.Log.Close(), from.Close()))
}
