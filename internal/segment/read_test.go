package segment

import (
	"bytes"
	"io"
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
		got, err := read.ReadSized(Wanted{want.Revision, c.size})
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.Equal(t, c.calls, m.calls)
		require.Less(t, m.bytes, c.bytes)
		_, err = read.ReadSized(Wanted{Revision{1, 3}, c.size})
		require.ErrorIs(t, err, ErrNotFound)
		require.NoError(t, read.Close())
	}
	require.NoError(t, r.log.Close(false))
}

// truncated is a file that has lost its content.
type truncated struct{ vfs.File }

func (truncated) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }

// A record has its revision relative to its segment. So the bytes of one segment would pass the checksum as a record of another.
func TestReader_DoesNotReuseItsBufferAfterAFailedRead(t *testing.T) {
	r := newRig(t, 1)
	for i, value := range []string{"one", "two"} {
		r.needed = append(r.needed, Record{Revision: Revision{Main: int64(i + 1)}, Value: []byte(value)})
		r.log.Append(r.needed[i:])
		require.NoError(t, r.log.Flush())
		require.NoError(t, r.log.Seal())
	}
	read := r.log.NewReader()
	defer read.Close()
	r.same(read, r.needed[0])
	_, ok, _ := read.ReadAtOnce(Wanted{r.needed[1].Revision, AnySize})
	require.False(t, ok, "the simulated disk has no reads that do not wait")
	r.same(read, r.needed[1])

	first := &r.log.mu.now.parts[0]
	whole := first.reads
	first.reads = truncated{whole}
	_, err := read.Read(r.needed[0].Revision)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	first.reads = whole
	r.same(read, r.needed[0])
}
