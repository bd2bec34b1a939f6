package segment

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// prefetches is a file that records how far it was requested from the disk.
type prefetches struct {
	vfs.File
	end int64
}

func (p *prefetches) Prefetch(offset, length int64) error {
	p.end = max(p.end, offset+length)
	return nil
}

func TestRead_OnlyAScanOfTheDiskRequestsLaterRecords(t *testing.T) {
	const records, size = 40, 100_000
	r := &rig{t: t, log: New(Options{FS: vfs.Default, Dir: t.TempDir()})}
	require.NoError(t, r.log.Open(r.newest))
	defer r.log.Close(false)
	for i := range int64(records) {
		r.needed = append(r.needed, Record{Revision{Main: i + 1}, false, make([]byte, size)})
	}
	r.needed[20].Value, r.needed[21].Value = make([]byte, leastScanned/2), make([]byte, leastScanned/2)
	r.log.Append(r.needed)
	require.NoError(t, r.log.Flush())
	p := &r.log.mu.now.parts[0]
	f := &prefetches{File: p.reads}
	p.reads = f
	// requested reads records, and returns the end of the bytes that were requested meanwhile.
	requested := func(indexes ...int) int64 {
		read := r.log.NewReader()
		defer read.Close()
		f.end = 0
		for _, i := range indexes {
			got, err := read.Read(r.needed[i].Revision)
			require.NoError(t, err)
			require.Equal(t, r.needed[i], got)
		}
		return f.end
	}
	evict := func() { require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)) }
	evict()
	if _, err := unix.Preadv2(int(f.Fd()), [][]byte{make([]byte, size)}, 30*size, unix.RWF_NOWAIT); !errors.Is(err, unix.EAGAIN) {
		t.Skipf("the file system keeps all pages in memory, or has no reads that do not wait: %v", err)
	}
	// cold is requested for evicted records. A read that does not wait also starts the disk, and succeeds if the disk is
	// fast enough. Then nothing is requested, and cold tries again.
	cold := func(indexes ...int) (end int64) {
		for try := 0; end == 0 && try < 20; try++ {
			evict()
			end = requested(indexes...)
		}
		return end
	}
	require.Zero(t, requested(10, 12, 14), "records that are no neighbours")
	require.Zero(t, requested(20, 21), "small neighbours")
	require.InDelta(t, 3*size+scanAhead, cold(0, 1, 2), size+size/2)
	require.Zero(t, requested(0, 1, 2), "records in memory")
	require.Equal(t, p.end, cold(records-4, records-3, records-2), "the end of the segment")

	requested(0) // Request must find this record in memory
	list := r.log.NewReader()
	defer list.Close()
	_, err := list.Request(Wanted{r.needed[0].Revision, size})
	require.NoError(t, err)
	f.end = 0
	for _, want := range r.needed[25:28] {
		_, err = list.ReadSized(Wanted{want.Revision, size})
		require.NoError(t, err)
	}
	require.Zero(t, f.end, "a list")
}
