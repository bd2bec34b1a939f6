package segment

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// meter is a file that counts its reads.
type meter struct {
	vfs.File
	calls, bytes int
}

// Fd hides the descriptor, so that all reads use ReadAt.
func (*meter) Fd() uintptr { return vfs.InvalidFd }

func (m *meter) ReadAt(b []byte, offset int64) (int, error) {
	m.calls, m.bytes = m.calls+1, m.bytes+len(b)
	return m.File.ReadAt(b, offset)
}

func TestReadSized_SkipsALargeNeighbour(t *testing.T) {
	r := &rig{t: t, log: New(Options{FS: vfs.Default, Dir: t.TempDir(), Bytes: 64 << 20})}
	require.NoError(t, r.log.Open(r.newest))
	for i, size := range []int{500, 400, 100_000} {
		r.needed = append(r.needed, Record{Revision{1, int64(i)}, false, bytes.Repeat([]byte{byte(i)}, size)})
	}
	r.log.Append(r.needed)
	require.NoError(t, r.log.Flush())
	p := &r.log.mu.now.parts[0]
	m := &meter{File: p.reads}
	p.reads = m
	for _, c := range []struct{ record, size, calls, bytes int }{
		{0, 500, 1, 2000},
		{1, 400, 1, 2000},
		{2, 100_000, 1, 102_000},
		{2, 1, 2, 103_000}, // a wrong size
	} {
		m.calls, m.bytes = 0, 0
		read, want := r.log.NewReader(), r.needed[c.record]
		got, err := read.ReadSized(want.Revision, c.size)
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.Equal(t, c.calls, m.calls)
		require.Less(t, m.bytes, c.bytes)
		_, err = read.ReadSized(Revision{1, 3}, c.size)
		require.ErrorIs(t, err, ErrNotFound)
		require.NoError(t, read.Close())
	}
	require.NoError(t, r.log.Close(false))
}
