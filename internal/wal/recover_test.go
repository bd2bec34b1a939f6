package wal

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

// largeBatch returns a log with one synced batch of the given size, in a segment that is larger than the read window.
func largeBatch(t *testing.T, fs *disk.FS, size int) *Log {
	t.Helper()
	o := testOptions(fs)
	o.SegmentBytes = 2 * windowBytes
	l, err := Create(o, Position{}, nil)
	require.NoError(t, err)
	data := strings.Repeat("x", size-batchHeaderSize-recordPrefix-entryPrefix)
	appendSynced(t, l, Batch{Entries: []*raftpb.Entry{entry(1, 1, data)}})
	require.EqualValues(t, segmentHeaderSize+size, l.end)
	return l
}

// Only the header of the second batch shows that the damaged batch was durable.
func TestOpen_FindsAHeaderAcrossTwoReads(t *testing.T) {
	for size := windowBytes - batchHeaderSize; size <= windowBytes; size += align {
		fs := disk.New()
		l := largeBatch(t, fs, size)
		appendSynced(t, l, Batch{Entries: entries(2, 2, 1)})
		require.NoError(t, fs.Flip(l.path(1), windowBytes/2, 1))
		_, _, err := Open(testOptions(fs.KillImage()))
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt, "a batch of %d bytes", size)
	}
}

func TestOpen_FailedReadIsNotATornTail(t *testing.T) {
	whole := disk.New()
	largeBatch(t, whole, windowBytes+1024)
	for failing := 1; ; failing++ {
		fs, reads := whole.KillImage(), 0
		fs.Inject(func(op disk.Op, _ string) error {
			if op == disk.OpRead {
				if reads++; reads == failing {
					return syscall.EIO
				}
			}
			return nil
		})
		_, _, err := Open(testOptions(fs))
		if reads < failing {
			require.NoError(t, err)
			return
		}
		require.ErrorIs(t, err, syscall.EIO, "read %d", failing)
		_, r, err := Open(testOptions(fs))
		require.NoError(t, err)
		require.Len(t, r.Entries, 1)
	}
}

// A lost last segment leaves no gap in the numbers. Only the end mark of the segment before shows the loss.
func TestOpen_RefusesALogWithoutItsLastSegment(t *testing.T) {
	whole := disk.New()
	l, err := Create(testOptions(whole), Position{}, nil)
	require.NoError(t, err)
	for i := uint64(1); len(l.segments) < 3; i++ {
		appendSynced(t, l, Batch{Entries: entries(i, i, 1)})
	}
	restarted := whole.CrashImage(disk.LoseAll{}) // the mark is lost, and the start writes it again
	again, _, err := Open(testOptions(restarted))
	require.NoError(t, err)
	require.NoError(t, again.Close())

	for _, fs := range []*disk.FS{whole.KillImage(), restarted} {
		require.NoError(t, fs.Remove(l.path(3)))
		want := &CorruptError{File: l.path(2), Offset: l.header.beforeEnd, Reason: "the next segment, " + segmentName(3) + ", is missing"}
		_, err := Read(fs, l.opts.Dir)
		require.Equal(t, want, err)
		_, _, err = Open(testOptions(fs))
		require.Equal(t, want, err)
		require.Equal(t, l.header.prev, acceptLoss(t, fs, err))
	}
}

// acceptLoss cuts the log at the damage, as docs/recovery.md describes, and returns its last entry afterwards.
func acceptLoss(t *testing.T, fs *disk.FS, refusal error) Position {
	t.Helper()
	var damage *CorruptError
	require.ErrorAs(t, refusal, &damage)
	b, err := fs.ReadFile(damage.File)
	require.NoError(t, err)
	require.NoError(t, fs.WriteFile(damage.File, append(b[:damage.Offset], make([]byte, 4096)...)))
	l, _, err := Open(testOptions(fs))
	require.NoError(t, err)
	return l.Last()
}

// An incomplete copy of the last segment looks like a torn tail, except for the size of the file.
func TestOpen_RefusesALastSegmentThatWasCut(t *testing.T) {
	for _, prepared := range []bool{false, true} {
		fs := disk.New()
		l, err := Create(testOptions(fs), Position{}, nil)
		require.NoError(t, err)
		add := func() { appendSynced(t, l, Batch{Entries: entries(l.last.Index+1, l.last.Index+1, 1)}) }
		for prepared && l.header.id == 1 {
			require.NoError(t, l.Prepare())
			add()
		}
		for l.seq < 2 {
			add()
		}
		recorded := l.end - int64(len(l.buf)) + batchHeaderSize // the second header has the size in both cases
		path := l.path(l.header.id)
		whole, err := fs.ReadFile(path)
		require.NoError(t, err)
		for size := recorded; size <= l.end+batchHeaderSize; size++ {
			cut := fs.KillImage()
			require.NoError(t, cut.WriteFile(path, whole[:size]))
			_, _, err := Open(testOptions(cut))
			if size == l.end+batchHeaderSize {
				require.NoError(t, err, "the zeros show that no batch follows")
			} else {
				require.ErrorContains(t, err, path)
				require.ErrorContains(t, err, "the file was cut")
				require.InDelta(t, l.last.Index, acceptLoss(t, cut, err).Index, 1, "at most the last batch is lost")
			}
		}
	}
}

// All checksums of headers and batches are valid. The parts do not belong together, or the writer had a bug.
func TestOpen_RefusesContradictions(t *testing.T) {
	for reason, damage := range map[string]func(*disk.FS, *Log){
		"begins after entry {2 7}": func(_ *disk.FS, l *Log) { l.last.Term = 7; require.NoError(t, l.roll()) },
		"with HardState {1 7 2}":   func(_ *disk.FS, l *Log) { l.now.hard.vote = 7; require.NoError(t, l.roll()) },
		"with checksum":            func(_ *disk.FS, l *Log) { l.sum++; require.NoError(t, l.roll()) },
		"the file holds segment 1": func(fs *disk.FS, l *Log) { require.NoError(t, fs.Rename(l.path(1), l.path(2))) },
		"entry 2 lies at or below Commit 2": func(_ *disk.FS, l *Log) {
			l.now.hard.commit = 1
			appendSynced(t, l, Batch{Entries: entries(2, 2, 2)})
		},
	} {
		fs := disk.New()
		l, err := Create(testOptions(fs), Position{}, nil)
		require.NoError(t, err)
		appendSynced(t, l, Batch{Entries: entries(1, 2, 1), HardState: hard(1, 1, 2)})
		damage(fs, l)
		_, _, err = Open(testOptions(fs))
		require.ErrorContains(t, err, reason)
	}
}

// A batch of an earlier attempt has the right number and offset, but followed another batch.
func TestOpen_CutsABatchWithAnotherPredecessor(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	appendSynced(t, l, Batch{Entries: entries(1, 1, 2)})
	l.sum++
	require.NoError(t, l.Append(Batch{Entries: entries(2, 2, 1)}))
	_, r, err := Open(testOptions(fs))
	require.NoError(t, err)
	require.Len(t, r.Entries, 1)
	require.NotNil(t, r.Cut)
}
