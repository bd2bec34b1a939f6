package segment

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// files returns the names in the directory of the log.
func (r *rig) files() []string {
	names, err := r.fs.List("log")
	require.NoError(r.t, err)
	return names
}

// dropFirst makes the n oldest records garbage.
func (r *rig) dropFirst(n int) {
	for _, one := range r.needed[:n] {
		r.log.Drop([]Dropped{{one.Revision, len(one.Value)}})
	}
	r.needed = r.needed[n:]
}

// rewrite calls Rewrite, which must replace a segment.
func (r *rig) rewrite() {
	worked, err := r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(r.t, err)
	require.True(r.t, worked)
}

// forbidWrites fails the test if the disk is changed.
func (r *rig) forbidWrites() {
	r.fs.Inject(func(op disk.Op, path string) error {
		if op != disk.OpOpen && op != disk.OpRead {
			r.t.Errorf("unexpected %s of %s", op, path)
		}
		return nil
	})
}

func TestFlush_KeepsRecordsThatAreAppendedMeanwhile(t *testing.T) {
	r := newRig(t, 1)
	r.needed, r.main = []Record{{Revision: Revision{Main: 1}}, {Revision: Revision{Main: 2}}}, 2
	r.log.Append(r.needed[:1])
	r.fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpRename {
			r.log.Append(r.needed[1:])
		}
		return nil
	})
	require.NoError(t, r.log.Flush())
	require.EqualValues(t, 1, r.log.Flushed())
	require.EqualValues(t, recordBytes, r.log.Pending())
	r.check()
}

func TestFlush_BeginsASegmentForADistantRevision(t *testing.T) {
	r := newRig(t, 1)
	r.fill(1)
	r.main += Span - 1
	r.fill(2)
	require.Len(t, r.files(), 2)
	r.check()
}

func TestDrop_CountsRecordsThatAreNotFlushed(t *testing.T) {
	r := newRig(t, 1)
	r.append(3)
	r.dropFirst(len(r.needed))
	require.NoError(t, r.log.Flush())
	require.Zero(t, liveBytes(r.log.mu.now.parts))
}

// Otherwise a rewrite could remove records that the copy needs.
func TestLink_ExcludesRewrites(t *testing.T) {
	r := newRig(t, 1)
	r.fill(10)
	require.NoError(t, r.fs.MkdirAll("copy", 0o700))
	require.NoError(t, r.log.Link("copy", func() error {
		require.False(t, r.log.rewriting.TryLock())
		return nil
	}))
	r.dropFirst(9)
	worked, err := r.log.Rewrite(Gap{}, func(from, to int64, fn func(Revision) error) error {
		require.False(t, r.log.rewriting.TryLock())
		return r.walk(from, to, fn)
	}, nil)
	require.NoError(t, err)
	require.True(t, worked)
}

func TestLink_ReturnsTheErrorOfKeep(t *testing.T) {
	require.ErrorIs(t, newRig(t, 1).log.Link("log", func() error { return syscall.EIO }), syscall.EIO)
}

// A counter and a copy must release the segments, or their files are never deleted.
func TestClose_DeletesReplacedSegments(t *testing.T) {
	r := newRig(t, 1)
	r.fill(10)
	require.NoError(t, r.log.Close(true))
	r.open()
	require.NoError(t, r.fs.MkdirAll("copy", 0o700))
	require.NoError(t, r.log.Link("copy", func() error { return nil }))
	r.dropFirst(9)
	r.rewrite()
	require.False(t, r.log.pinned())
	require.NoError(t, r.log.Close(true))
	require.Equal(t, []string{segmentName(2)}, r.files())
	require.ErrorIs(t, r.log.Flush(), errClosed)
}

// An index would name records that the failed sync has lost.
func TestLog_WritesNothingAfterAFailedSync(t *testing.T) {
	prepare := func(r *rig) {
		r.fill(10)
		require.NoError(t, r.log.Seal())
		r.dropFirst(9)
		r.append(1)
	}
	failEachCall(t, disk.OpSync, prepare, func(r *rig) error { return r.log.Flush() }, func(r *rig) {
		r.forbidWrites()
		_, err := r.log.Rewrite(Gap{}, r.walk, nil)
		require.ErrorIs(t, err, syscall.EIO)
		require.NoError(t, r.log.Close(true))
	})
}
