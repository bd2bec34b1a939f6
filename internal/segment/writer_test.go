package segment

import (
	"bytes"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// scribbler is a file that overwrites the argument of Write, as vfs.File allows.
type scribbler struct {
	vfs.File
	written []byte
}

func (s *scribbler) Write(b []byte) (int, error) {
	s.written = append(s.written, b...)
	clear(b)
	return len(b), nil
}

// Readers and the cache share the values with the writer.
func TestWriter_LeavesValuesUnchanged(t *testing.T) {
	w, err := create(vfs.NewMem(), "segment", 1, 0)
	require.NoError(t, err)
	file := &scribbler{File: w.file}
	w.file = file
	want := appendHeader(nil, 1, 0)
	for i, size := range []int{0, 1, writeBytes - recordBytes, writeBytes, 0, 3*writeBytes + 1, 1} {
		r := &Record{Revision: Revision{Main: int64(i + 1)}, Value: bytes.Repeat([]byte("abcdefg"), size)[:size]}
		want = append(appendRecordHeader(want, 1, r), r.Value...)
		require.NoError(t, w.add(r))
		require.Equal(t, -1, bytes.IndexByte(r.Value, 0), "a value of %d bytes", size)
	}
	require.NoError(t, w.sync())
	require.True(t, bytes.Equal(want, file.written))
}

// failedWriteback is a file on which SyncTo fails.
type failedWriteback struct{ vfs.File }

func (failedWriteback) SyncTo(int64) (bool, error) { return false, syscall.EIO }

// Linux reports an error of writeback only once, so the next sync may succeed.
func TestWriter_ReturnsAnErrorOfWriteback(t *testing.T) {
	w, err := create(vfs.NewMem(), "segment", 1, 0)
	require.NoError(t, err)
	w.file = failedWriteback{w.file}
	require.ErrorIs(t, w.add(&Record{Revision: Revision{Main: 1}, Value: make([]byte, startBytes)}), syscall.EIO)
}

func TestWriter_RefusesARecordThatCouldNotBeFound(t *testing.T) {
	w, err := create(vfs.NewMem(), "segment", 1, 0)
	require.NoError(t, err)
	require.NoError(t, w.add(&Record{Revision: Revision{2, 1}}))
	for _, rev := range []Revision{{2, 1}, {2, 0}, {1, 2}, {2 + Span, 0}, {3, 1 << 32}} {
		require.Error(t, w.add(&Record{Revision: rev}), "%v", rev)
	}
}
