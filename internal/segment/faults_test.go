package segment

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// failEachCall runs do once for each of its calls of a kind, each time on a new rig. Only that call fails, and do must
// return its error. Then failEachCall calls after.
func failEachCall(t *testing.T, kind disk.Op, prepare func(*rig), do func(*rig) error, after func(*rig)) {
	t.Helper()
	for failing := 1; ; failing++ {
		r, calls := newRig(t, 1), 0
		prepare(r)
		r.fs.Inject(func(op disk.Op, _ string) error {
			if op == kind {
				if calls++; calls == failing {
					return syscall.EIO
				}
			}
			return nil
		})
		err := do(r)
		r.fs.Inject(nil)
		if calls < failing {
			require.NoError(t, err)
			require.Positive(t, calls, "no call of the kind %q", kind)
			return
		}
		require.ErrorIs(t, err, syscall.EIO, "%s number %d", kind, failing)
		after(r)
	}
}

// The records fill several segments, so the flush also seals some.
func TestFlush_EachErrorOfTheDiskIsFinal(t *testing.T) {
	for _, kind := range []disk.Op{disk.OpCreate, disk.OpWrite, disk.OpSync, disk.OpRename, disk.OpSyncDir} {
		failEachCall(t, kind, func(r *rig) { r.append(60) }, func(r *rig) error { return r.log.Flush() }, func(r *rig) {
			require.ErrorIs(t, r.log.Flush(), syscall.EIO)
			require.Zero(t, r.log.Flushed())
		})
	}
}

// A copy must not get a segment without a durable index.
func TestSeal_EachErrorOfTheDiskIsFinal(t *testing.T) {
	prepare := func(r *rig) {
		r.append(3)
		require.NoError(t, r.log.Flush())
	}
	for _, kind := range []disk.Op{disk.OpWrite, disk.OpSync} {
		failEachCall(t, kind, prepare, func(r *rig) error { return r.log.Seal() }, func(r *rig) {
			require.NoError(t, r.fs.MkdirAll("copy", 0o700))
			require.ErrorIs(t, r.log.Link("copy", func() error { return nil }), syscall.EIO)
		})
	}
}

func TestRewrite_AnErrorOfTheDiskLosesNoRecord(t *testing.T) {
	prepare := func(r *rig) {
		r.append(60)
		require.NoError(t, r.log.Flush())
		r.drop(0.8)
	}
	rewrite := func(r *rig) error {
		_, err := r.log.Rewrite(Gap{}, r.walk, nil)
		return err
	}
	for _, kind := range []disk.Op{disk.OpCreate, disk.OpRead, disk.OpWrite, disk.OpSync, disk.OpRename, disk.OpSyncDir} {
		failEachCall(t, kind, prepare, rewrite, func(r *rig) {
			r.check()
			for _, image := range []*disk.FS{r.fs.CrashImage(disk.LoseAll{}), r.fs.CrashImage(disk.KeepBytes{})} {
				r.fs = image
				r.open()
				r.check()
			}
		})
	}
}

func TestLink_CopySurvivesAPowerCut(t *testing.T) {
	r := newRig(t, 1)
	r.append(60)
	require.NoError(t, r.fs.MkdirAll("log/copy", 0o700))
	require.NoError(t, r.log.Flush()) // also syncs the name of the directory
	require.NoError(t, r.log.Link("log/copy", func() error { return nil }))

	r.log = New(Options{FS: r.fs.CrashImage(disk.LoseAll{}), Dir: "log/copy", ReadOnly: true})
	require.NoError(t, r.log.Open(r.newest))
	r.check()
}

func TestLink_FailsIfASegmentCannotBeCopied(t *testing.T) {
	r := newRig(t, 1)
	r.append(60)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.fs.MkdirAll("copy", 0o700))
	r.fs.Inject(func(_ disk.Op, path string) error {
		if path == "copy/"+segmentName(1) {
			return syscall.ENOSPC
		}
		return nil
	})
	require.ErrorIs(t, r.log.Link("copy", func() error { return nil }), syscall.ENOSPC)
}

func TestLink_FailsIfTheCopyIsNotDurable(t *testing.T) {
	prepare := func(r *rig) {
		r.fill(1)
		require.NoError(t, r.fs.MkdirAll("copy", 0o700))
	}
	link := func(r *rig) error { return r.log.Link("copy", func() error { return nil }) }
	failEachCall(t, disk.OpSyncDir, prepare, link, (*rig).check)
}

// The record is larger than the write buffer, so a write also fails while it is added.
func TestRewrite_DeletesItsFileAfterAnError(t *testing.T) {
	prepare := func(r *rig) {
		r.needed, r.main = []Record{{Revision{1, 0}, false, make([]byte, 2*writeBytes)}, {Revision{1, 1}, false, make([]byte, writeBytes)}}, 1
		r.log.Append(r.needed)
		require.NoError(t, r.log.Flush())
		require.NoError(t, r.log.Seal())
		r.dropFirst(1)
	}
	rewrite := func(r *rig) error { return r.log.RewriteAll(r.walk, func(int64) error { return nil }) }
	for _, kind := range []disk.Op{disk.OpRead, disk.OpWrite, disk.OpSync} {
		failEachCall(t, kind, prepare, rewrite, func(r *rig) {
			require.Equal(t, []string{segmentName(1)}, r.files())
			r.check()
		})
	}
}

func TestOpen_ReturnsEachErrorOfTheDisk(t *testing.T) {
	open := func(r *rig) error { return New(r.options()).Open(r.newest) }
	for _, kind := range []disk.Op{disk.OpOpen, disk.OpRead, disk.OpWrite, disk.OpSync, disk.OpRemove, disk.OpSyncDir} {
		failEachCall(t, kind, (*rig).crashWithLeftovers, open, func(r *rig) {
			r.open()
			r.check()
			r.verify()
		})
	}
}
