package archive

import (
	"bytes"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// The state of a member was corrupt, and was replaced. Its archive is renamed once, whenever its disk is there, and wherever
// the member is killed meanwhile.
func TestRepair_BeginsAnotherArchive(t *testing.T) {
	h, old := newHistory(t), disk.New()
	w := NewWriter(h.options(old), h.log, 1)
	require.NoError(t, w.Write())
	h.base(old)
	w.Close()
	require.NoError(t, old.MkdirAll("data", 0o700))
	require.NoError(t, syncDir(old, "."))
	require.NoError(t, NoteRepair(old, "data"))
	old = old.CrashImage(disk.LoseAll{})
	for at, whole := 0, false; !whole; at++ {
		fs, calls := old.CrashImage(disk.KeepAll{}), 0
		start := func() error {
			repair, err := LastRepair(fs, "data")
			require.NoError(t, err)
			require.NotEmpty(t, repair)
			o := h.options(fs)
			o.History = repair
			w = NewWriter(o, h.log, 1)
			return w.Write()
		}
		fs.Inject(func(op disk.Op, path string) error {
			if op == disk.OpRead || op == disk.OpOpen {
				return nil
			}
			if calls++; calls > at {
				return syscall.EIO
			}
			return nil
		})
		whole = start() == nil
		fs.Inject(nil)
		fs = fs.CrashImage(disk.Random(uint64(at)))
		for range 2 {
			require.NoError(t, start())
			w.Close()
			bases, _, err := list(fs, "archive")
			require.NoError(t, err)
			require.Empty(t, bases, "after call %d", at)
			bases, _, err = list(fs, "archive-1")
			require.NoError(t, err)
			require.Len(t, bases, 1)
			_, err = fs.Stat("archive-2")
			require.Error(t, err, "a new archive was renamed, too")
		}
	}
}

// A week of a busy member has thousands of files. A start reads those behind the newest base.
func TestResume_ReadsNewFilesOnly(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	o := h.options(fs)
	o.SegmentBytes = 1
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	for i := range 100 {
		if i == 90 {
			h.base(fs)
			w.since = 0
		}
		w.Take(h.put(nil))
		require.NoError(t, w.Write())
	}
	w.Close()
	opened := 0
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpOpen && strings.HasSuffix(path, ".log") {
			opened++
		}
		return nil
	})
	resumed := NewWriter(o, h.log, 1)
	require.NoError(t, resumed.Write())
	require.InDelta(t, 11, opened, 1)
	require.Equal(t, w.since, resumed.since, "the bytes that make the next base due")
}

// The beginning of the newest file is damaged. A start keeps the file, and continues behind the last intact record.
func TestResume_KeepsADamagedFile(t *testing.T) {
	for name, offset := range map[string]int64{"in the first record": 200, "after some records": batchBytes / 2} {
		t.Run(name, func(t *testing.T) {
			h, fs := newHistory(t), disk.New()
			write := func(w *Writer) {
				for range 30 {
					w.Take(h.put(make([]byte, batchBytes/10)))
				}
				require.NoError(t, w.Write())
				w.Close()
			}
			w := NewWriter(h.options(fs), h.log, 1)
			require.NoError(t, w.Write())
			h.base(fs)
			write(w)
			write(NewWriter(h.options(fs), h.log, uint64(len(h.log)))) // its file begins with the tail of the first one
			_, segments, err := list(fs, "archive")
			require.NoError(t, err)
			require.Len(t, segments, 2)
			path := "archive/" + segments[1].name
			require.NoError(t, fs.Flip(path, offset, 1))
			before, err := fs.ReadFile(path)
			require.NoError(t, err)

			w = NewWriter(h.options(fs), h.log, uint64(len(h.log)))
			require.NoError(t, w.Write())
			w.Close()
			after, err := fs.ReadFile(path)
			require.NoError(t, err)
			require.True(t, bytes.Equal(before, after), "the damaged file has changed")
			h.requireRevision(fs, h.machine.View().Keys.Revision)
		})
	}
}

// fileForEachEntry returns a closed archive with a base of entry 1, and a file for each of the entries 1 to 4.
func fileForEachEntry(t *testing.T) (*history, *disk.FS, Options) {
	h, fs := newHistory(t), disk.New()
	o := h.options(fs)
	o.Base, o.SegmentBytes = h.snapshot, 1
	w := NewWriter(o, h.log, 1)
	defer w.Close()
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	for range 3 {
		w.Take(h.put(nil))
		require.NoError(t, w.Write())
	}
	return h, fs, o
}

// The member's log no longer has the entries of the damaged file.
func TestResume_SkipsAFileWithADamagedFirstLine(t *testing.T) {
	for name, c := range map[string]struct {
		file   uint64
		offset int
		kept   string // the suffix of the damaged file afterwards
	}{
		"the format of the last file":     {4, 0, ".damaged"},
		"the settings of the last file":   {4, len(format), ".damaged"},
		"the format of an earlier file":   {3, 0, ""},
		"the settings of an earlier file": {3, len(format), ""},
	} {
		t.Run(name, func(t *testing.T) {
			h, fs, o := fileForEachEntry(t)
			path := "archive/" + segmentName(c.file)
			require.NoError(t, fs.Flip(path, int64(c.offset), 1))
			damaged, err := fs.ReadFile(path)
			require.NoError(t, err)
			w := NewWriter(o, nil, 4)
			require.NoError(t, w.Write())
			require.True(t, w.BaseDue())
			w.Close()

			w = NewWriter(o, nil, 4)
			defer w.Close()
			require.NoError(t, w.Write())
			require.True(t, w.BaseDue(), "the member has ended before the base was made")
			require.NoError(t, w.AddBase(nil))
			w.Take(h.put(nil))
			require.NoError(t, w.Write())
			for _, revision := range []int64{2, 4, 5} {
				h.requireRevision(fs, revision)
			}
			kept, err := fs.ReadFile(path + c.kept)
			require.NoError(t, err)
			require.Equal(t, damaged, kept)
		})
	}
}

func TestResume_RewritesADamagedLastFileFromTheLog(t *testing.T) {
	h, fs, o := fileForEachEntry(t)
	require.NoError(t, fs.Flip("archive/"+segmentName(4), 0, 1))
	w := NewWriter(o, h.log, 4)
	defer w.Close()
	require.NoError(t, w.Write())
	require.False(t, w.BaseDue())
	h.requireRevision(fs, 4)
}

func TestResume_RefusesAFileOfAnotherVersion(t *testing.T) {
	h, fs, o := fileForEachEntry(t)
	path := "archive/" + segmentName(4)
	require.NoError(t, fs.WriteFile(path, []byte("etcd-archive-2 {}\n")))
	w := NewWriter(o, h.log, 4)
	defer w.Close()
	err := w.Write()
	require.ErrorContains(t, err, path+": it has version 2 of the format")
	require.ErrorContains(t, err, "move the file away")
	require.NoError(t, fs.Remove(path))
	require.NoError(t, w.Write())
}

func TestResume_KeepsAFileAfterAFailedReadOfItsFirstLine(t *testing.T) {
	h, fs, o := fileForEachEntry(t)
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRead && strings.HasSuffix(path, segmentName(4)) {
			return syscall.EIO
		}
		return nil
	})
	w := NewWriter(o, nil, 4)
	defer w.Close()
	require.ErrorIs(t, w.Write(), syscall.EIO)
	fs.Inject(nil)
	require.NoError(t, w.Write())
	h.requireRevision(fs, 4)
}

// An interrupted copy of an archive has all bases, and only the first files of entries.
func TestRestore_RefusesMissingEntriesBeforeALaterBase(t *testing.T) {
	h, fs, first := newHistory(t), disk.New(), time.Now().Add(-time.Hour)
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	w.Close()
	h.base(fs)
	bases, _, err := list(fs, "archive")
	require.NoError(t, err)
	require.NoError(t, fs.Rename("archive/"+bases[0].name, "archive/"+baseName(1, 1, first)))
	h.put(nil)
	h.put(nil)
	h.base(fs)
	for _, moment := range []Moment{{Time: first.Add(time.Minute)}, {Revision: 2}} {
		_, err = Restore(fs, "archive", moment, "scratch", io.Discard)
		require.ErrorContains(t, err, "the entries from 2 to 3 are missing")
	}
	h.requireRevision(fs, 1)
	h.requireRevision(fs, 3)
}

func TestRestore_ReportsALastFileWithoutAHeader(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	require.NoError(t, fs.MkdirAll("archive", 0o700))
	h.base(fs)
	require.NoError(t, fs.WriteFile("archive/"+segmentName(2), nil))
	got, err := Restore(fs, "archive", Moment{Time: time.Now().Add(time.Minute)}, "scratch", io.Discard)
	require.NoError(t, err)
	require.Contains(t, got.Unread, segmentName(2))
}
