package archive

import (
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/test/sim/disk"
)

// newOther returns another history than newHistory, with some writes.
func newOther(t *testing.T) *history {
	h := newHistory(t)
	h.rng = rand.New(rand.NewPCG(2, 2))
	for range 50 {
		h.write()
	}
	return h
}

// Two clusters were restored from one snapshot, and have members with the same ID. The second one leaves the archive
// of the first one alone.
func TestOwner_IsOneMember(t *testing.T) {
	h, other, fs := newHistory(t), newOther(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	second := NewWriter(other.options(fs), other.log, uint64(len(other.log)))
	for range 20 {
		w.Take(h.write())
		require.NoError(t, w.Write())
		second.Take(other.write())
		require.ErrorContains(t, second.Write(), "archive is in use by another member")
	}
	require.Zero(t, second.Last())
	names, err := fs.List(".")
	require.NoError(t, err)
	require.Equal(t, []string{"archive"}, names)
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// clock is a time of day for several writers.
type clock struct{ time.Time }

func (c *clock) now() time.Time { return c.Time }

// lockless is a network file system that locks files only against processes of the same machine, or not at all.
type lockless struct {
	vfs.FS
	unsupported bool
}

func (l lockless) Lock(string) (io.Closer, error) {
	if l.unsupported {
		return nil, syscall.ENOLCK
	}
	return io.NopCloser(nil), nil
}

// The file system does not lock files against other machines. The second member sees the first one at work, and stays away
// from its archive, also when the first one is down for long.
func TestOwner_WithoutLocks(t *testing.T) {
	for _, unsupported := range []bool{false, true} {
		h, other, fs, c := newHistory(t), newOther(t), disk.New(), &clock{time.Unix(1_000_000, 0)}
		options := func(h *history, boot string) Options {
			o := h.options(fs)
			o.FS, o.Now, o.Owner.Boot = lockless{fs, unsupported}, c.now, boot
			return o
		}
		w := NewWriter(options(h, "first"), h.log, 1)
		require.NoError(t, w.Write())
		h.base(fs)
		second := NewWriter(options(other, "second"), other.log, uint64(len(other.log)))
		requireInUse := func(alive bool) {
			t.Helper()
			var used *InUseError
			require.ErrorAs(t, second.Write(), &used)
			require.Equal(t, alive, used.Alive)
		}
		requireInUse(false)
		for range 20 {
			c.Time = c.Add(beatPause / 2)
			w.Take(h.write())
			require.NoError(t, w.Write())
		}
		requireInUse(true)

		// The first member is killed, and starts an hour later.
		c.Time = c.Add(time.Hour)
		for range 3 {
			require.ErrorContains(t, second.Write(), "archive has the archive of another member with the same ID: move it away")
			c.Time = c.Add(silence)
		}
		w = NewWriter(options(h, "first again"), h.log, uint64(len(h.log)))
		w.Take(h.write())
		require.NoError(t, w.Write())
		require.Error(t, second.Write())
		h.requireRevision(fs, h.machine.View().Keys.Revision)
	}
}

// A member was killed with its machine. After the silence of its old process, the new one continues the archive.
func TestOwner_OfADeadMachine(t *testing.T) {
	h, fs, c := newHistory(t), disk.New(), &clock{time.Unix(1_000_000, 0)}
	start := func(boot string) *Writer {
		o := h.options(fs)
		o.Now, o.Owner.Boot = c.now, boot
		return NewWriter(o, h.log, uint64(len(h.log)))
	}
	require.NoError(t, start("first").Write())
	h.base(fs)
	fs = fs.CrashImage(disk.LoseAll{})
	w := start("second")
	w.Take(h.write())
	require.ErrorContains(t, w.Write(), "was not released")
	require.Equal(t, uint64(0), w.Retained())
	c.Time = c.Add(silence - 1)
	require.ErrorContains(t, w.Write(), "was not released")
	c.Time = c.Add(1)
	require.NoError(t, w.Write())
	h.requireRevision(fs, h.machine.View().Keys.Revision)

	// Killed alone, or stopped, it does not wait.
	fs = fs.KillImage()
	w = start("second")
	require.NoError(t, w.Write())
	w.Close()
	require.NoError(t, start("third").Write())
}

// The queue overflows while the new process waits for the silence of the old one. The gap includes the entry from before
// the crash, and the member's log may delete that entry.
func TestOwner_OfADeadMachineWithAFullQueue(t *testing.T) {
	h, fs, c := newHistory(t), disk.New(), &clock{time.Unix(1_000_000, 0)}
	o := h.options(fs)
	o.Now = c.now
	require.NoError(t, NewWriter(o, h.log, 1).Write())
	h.base(fs)
	h.put(nil)
	fs = fs.KillImage()
	o.FS, o.Owner = fs, Owner{ID: "second", Boot: "second"}
	w := NewWriter(o, h.log, 2)
	defer w.Close()
	require.ErrorContains(t, w.Write(), "was not released")
	w.Take([]*raftpb.Entry{{Index: new(uint64(3)), Data: make([]byte, maxWaiting-entryBytes)}})
	w.Take([]*raftpb.Entry{{Index: new(uint64(4))}})
	require.EqualValues(t, 3, w.Retained())
	c.Time = c.Add(silence)
	require.NoError(t, w.Write())
	require.True(t, w.BaseDue())
	_, err := Restore(fs, "archive", Moment{Revision: 2}, "scratch", io.Discard)
	var gap *GapError
	require.ErrorAs(t, err, &gap)
	require.Equal(t, [2]uint64{2, 3}, [2]uint64{gap.From, gap.To})
}

// The power was cut, and the archive is on a disk of this machine. No other machine can write there, so the archive goes on at
// once: in half a minute, a busy member has more changes than can wait.
func TestOwner_OnALocalDisk(t *testing.T) {
	h, dir := newHistory(t), t.TempDir()
	if !isLocal(vfs.Default, dir) {
		t.Skip("other machines may write to the directory of this test")
	}
	for _, boot := range []string{"first", "second"} {
		o := h.options(nil)
		o.FS, o.Dir, o.Owner.Boot = vfs.Default, filepath.Join(dir, "archive"), boot
		w := NewWriter(o, h.log, 1)
		require.NoError(t, w.Write())
		w.endSegment()
		require.NoError(t, w.owner.unlockLocked()) // the file owner stays as it is
	}
}

// The disk of the archive was not mounted when the member started, and is mounted over the new folder.
func TestOwner_OfAReplacedFolder(t *testing.T) {
	h, fs, c := newHistory(t), disk.New(), &clock{time.Unix(1_000_000, 0)}
	o := h.options(fs)
	o.Now = c.now
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	w.Close()
	require.NoError(t, fs.Rename("archive", "unmounted"))

	o.Owner.ID = "second"
	w = NewWriter(o, h.log, 1)
	w.Take(h.write())
	require.NoError(t, w.Write())
	require.NoError(t, fs.Rename("archive", "hidden"))
	require.NoError(t, fs.Rename("unmounted", "archive"))
	c.Time = c.Add(beatPause)
	w.Take(h.write())
	require.NoError(t, w.Write())
	require.True(t, w.BaseDue())
	h.base(fs)
	h.requireRevision(fs, h.machine.View().Keys.Revision)
	names, err := fs.List(".")
	require.NoError(t, err)
	require.Equal(t, []string{"archive", "hidden"}, names)
}

// An empty folder gets a base, even if the member applies no further entry.
func TestOwner_OfAnEmptyFolderWithoutEntries(t *testing.T) {
	for name, replaced := range map[string]bool{"the folder is replaced": true, "the log is empty after a snapshot": false} {
		t.Run(name, func(t *testing.T) {
			h, fs, c := newHistory(t), disk.New(), &clock{time.Unix(1_000_000, 0)}
			h.put(nil)
			o := h.options(fs)
			o.Now = c.now
			w := NewWriter(o, nil, 2)
			if replaced {
				w = NewWriter(o, h.log, 2)
				require.NoError(t, w.Write())
				require.True(t, w.BaseDue())
				require.NoError(t, fs.Rename("archive", "hidden"))
				c.Time = c.Add(beatPause)
			}
			defer w.Close()
			require.NoError(t, w.Write())
			require.True(t, w.BaseDue())
			h.base(fs)
			h.requireRevision(fs, 2)

			w.Take(h.put(nil))
			require.NoError(t, w.Write())
			require.False(t, w.BaseDue())
			h.requireRevision(fs, 3)
		})
	}
}

// unsyncable is a file that accepts writes, and fails each sync.
type unsyncable struct{ vfs.File }

func (unsyncable) Sync() error { return syscall.EIO }

// unmounted is the read-only mount point of a disk that is not mounted.
type unmounted struct{ vfs.FS }

func (unmounted) MkdirAll(string, os.FileMode) error { return syscall.EROFS }

// The disk of the archive fails during a sync, and is mounted again. The entry of the failed write has reached the disk.
func TestOwner_ContinuesAfterFailedSyncAndRemount(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	w.Take(h.put(nil))
	require.NoError(t, w.Write())
	h.base(fs)
	before := h.machine.View().Keys.Revision

	w.segment = unsyncable{w.segment}
	w.Take(h.put(nil))
	require.ErrorIs(t, w.Write(), syscall.EIO)
	require.NoError(t, fs.Rename("archive", "unmounted"))
	w.o.FS = unmounted{fs}
	require.Error(t, w.Write())
	require.ErrorIs(t, w.Write(), syscall.EROFS)

	require.NoError(t, fs.Rename("unmounted", "archive"))
	w.o.FS = fs
	w.Take(h.put(nil))
	require.NoError(t, w.Write())
	names, err := fs.List(".")
	require.NoError(t, err)
	require.Equal(t, []string{"archive"}, names)
	for revision := before; revision <= before+2; revision++ {
		h.requireRevision(fs, revision)
	}
}

// copyFolder copies the archive, and returns a function that replaces the archive with that copy.
func copyFolder(t *testing.T, fs *disk.FS) (replace func()) {
	names, err := fs.List("archive")
	require.NoError(t, err)
	require.NoError(t, fs.MkdirAll("copy", 0o700))
	for _, name := range names {
		require.NoError(t, vfs.Copy(fs, "archive/"+name, "copy/"+name))
	}
	return func() {
		require.NoError(t, fs.Rename("archive", "original"))
		require.NoError(t, fs.Rename("copy", "archive"))
	}
}

// The copy names this process as its owner, and lacks the last entries.
func TestOwner_OfAFolderThatACopyReplaces(t *testing.T) {
	h, fs, c := newHistory(t), disk.New(), &clock{time.Unix(1_000_000, 0)}
	o := h.options(fs)
	o.Now = c.now
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	w.wantBase.Store(false)
	copyFolder(t, fs)()
	w.Take(h.put(nil))
	require.NoError(t, w.Write())

	c.Time = c.Add(beatPause)
	require.NoError(t, w.Write())
	require.True(t, w.BaseDue(), "the copy lacks an entry")
	h.base(fs)
	w.Take(h.put(nil))
	require.NoError(t, w.Write())
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// The writer has closed its file before the next comparison of sizes, or closes it in the write after the replacement.
func TestOwner_OfACopyWhileNoFileIsOpen(t *testing.T) {
	for name, between := range map[string]func(*history, *Writer){
		"after a base": func(h *history, w *Writer) {
			w.wantBase.Store(true)
			require.True(h.t, w.BaseDue())
			require.NoError(h.t, w.AddBase(nil))
		},
		"after a failed write": func(h *history, w *Writer) {
			w.segment = unsyncable{w.segment}
			w.Take(h.put(nil))
			require.ErrorIs(h.t, w.Write(), syscall.EIO)
		},
		"after full files": func(h *history, w *Writer) {
			for range 2 {
				w.Take(h.put(make([]byte, w.o.SegmentBytes)))
				require.NoError(h.t, w.Write())
			}
		},
		"before a backlog": func(h *history, w *Writer) {
			for range 10 {
				w.Take(h.put(make([]byte, backlogBytes/9)))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, fs, c := newHistory(t), disk.New(), &clock{time.Unix(1_000_000, 0)}
			logged, lines := observer.New(zap.WarnLevel)
			o := h.options(fs)
			o.Now, o.Base, o.SegmentBytes, o.Logger = c.now, h.snapshot, 1000, zap.New(logged)
			w := NewWriter(o, h.log, 1)
			defer w.Close()
			require.NoError(t, w.Write())
			require.True(t, w.BaseDue())
			require.NoError(t, w.AddBase(nil))
			w.Take(h.put(nil))
			require.NoError(t, w.Write())
			replace := copyFolder(t, fs)
			w.Take(h.put(nil))
			require.NoError(t, w.Write())
			between(h, w)
			replace()

			w.Take(h.put(nil))
			_ = w.Write() // it fails if it finds the copy only when it begins a file
			require.NoError(t, w.Write())
			require.True(t, w.BaseDue(), "the copy lacks an entry")
			require.Equal(t, 1, lines.FilterMessageSnippet("was replaced").Len())
			require.Equal(t, 1, lines.FilterMessageSnippet("has a gap").Len())
			require.NoError(t, w.AddBase(nil))
			h.requireRevision(fs, h.machine.View().Keys.Revision)
		})
	}
}

// A failed write has left a newer file, so the last file that was written without an error can be pruned.
func TestOwner_KeepsTheFolderAfterAPrune(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	logged, lines := observer.New(zap.WarnLevel)
	o := h.options(fs)
	o.Logger = zap.New(logged)
	w := NewWriter(o, h.log, 1)
	defer w.Close()
	require.NoError(t, w.Write())
	require.True(t, w.BaseDue())
	h.base(fs)
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpSyncDir {
			return syscall.EIO
		}
		return nil
	})
	w.Take(h.put(nil))
	require.ErrorIs(t, w.Write(), syscall.EIO)
	_, err := fs.Stat(w.path)
	require.ErrorIs(t, err, os.ErrNotExist)
	fs.Inject(nil)
	require.NoError(t, w.Write())
	require.Empty(t, lines.All())
	h.requireRevision(fs, 2)
}
