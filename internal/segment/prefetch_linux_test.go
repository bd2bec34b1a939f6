package segment

import (
	"bytes"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// partlyCached is a file of which only the first bytes are in memory: reads that must not wait get a shorter copy.
type partlyCached struct {
	meter
	head                *os.File
	requests, requested int64
}

func (f *partlyCached) Fd() uintptr { return f.head.Fd() }

func (f *partlyCached) Prefetch(_, n int64) error {
	f.requests, f.requested = f.requests+1, f.requested+n
	return nil
}

const partlySize = 5000

// newPartlyCached returns a reader of 1,000 records of partlySize bytes. The first cached ones are in memory.
func newPartlyCached(t *testing.T, cached int) (*Reader, []Record, *partlyCached) {
	log := New(Options{FS: vfs.Default, Dir: t.TempDir(), Bytes: 64 << 20})
	require.NoError(t, log.Open((&rig{}).newest))
	t.Cleanup(func() { require.NoError(t, log.Close(false)) })
	var records []Record
	for i := range int64(1000) {
		records = append(records, Record{Revision{Main: i + 1}, false, bytes.Repeat([]byte{byte(i)}, partlySize)})
	}
	log.Append(records)
	require.NoError(t, log.Flush())
	p := &log.mu.now.parts[0]
	end, _ := p.block(records[cached].Revision)
	b := make([]byte, end)
	require.NoError(t, p.read(b, 0))
	head, err := os.CreateTemp(t.TempDir(), "")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, head.Close()) })
	_, err = head.Write(b)
	require.NoError(t, err)
	if _, err := unix.Preadv2(int(head.Fd()), [][]byte{{0}}, 0, unix.RWF_NOWAIT); err != nil {
		t.Skipf("the file system has no reads that do not wait: %v", err)
	}
	f := &partlyCached{meter: meter{File: p.reads}, head: head}
	p.reads = f
	r := log.NewReader()
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r, records, f
}

func TestPrefetch_JoinsNeighboursAndLimitsItsBytes(t *testing.T) {
	r, records, f := newPartlyCached(t, 0)
	r.Prefetch(Revision{Main: 1}, Revision{Main: 2}, Revision{Main: 3}, Revision{Main: 10}, Revision{Main: 5000})
	require.EqualValues(t, 2, f.requests)
	require.InEpsilon(t, 4*partlySize, f.requested, 0.01)

	var all []Revision
	for _, one := range records {
		all = append(all, one.Revision)
	}
	f.requested = 0
	r.Prefetch(all...)
	require.InEpsilon(t, mostPrefetched, f.requested, 0.01)
}

func TestRead_DoesNotWaitForBytesThatItReadsAhead(t *testing.T) {
	r, records, f := newPartlyCached(t, 2)
	for i, waits := range []int{0, 0, 1} {
		got, err := r.Read(records[i].Revision)
		require.NoError(t, err)
		require.Equal(t, records[i], got)
		require.Equal(t, waits, f.calls)
		require.EqualValues(t, waits, r.log.Waits())
	}
}

func TestReadSized_WaitsOnlyForTheRequestedBytes(t *testing.T) {
	r, records, f := newPartlyCached(t, 0)
	_, err := r.Request(records[5].Revision, partlySize)
	require.ErrorIs(t, err, ErrRequested)
	got, err := r.ReadSized(records[5].Revision, partlySize)
	require.NoError(t, err)
	require.Equal(t, records[5], got)
	require.EqualValues(t, f.requested, f.bytes)
}
