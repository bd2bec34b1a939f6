package segment

import (
	"bytes"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// partlyCached is a file of which only the first bytes are in memory.
type partlyCached struct {
	meter
	cached              int64
	requests, requested int64
}

func (f *partlyCached) InMemory(offset, n int64) bool { return offset+n <= f.cached }

func (f *partlyCached) Prefetch(_, n int64) error {
	f.requests, f.requested = f.requests+1, f.requested+n
	return nil
}

const partlySize = 5000

// newPartlyCached returns a reader of 1,000 records. Their values have the given sizes, and then partlySize bytes. The first
// cached ones are in memory.
func newPartlyCached(t *testing.T, cached int, sizes ...int) (*Reader, []Record, *partlyCached) {
	log := New(Options{FS: vfs.Default, Dir: t.TempDir(), Bytes: 64 << 20})
	require.NoError(t, log.Open((&rig{}).newest))
	t.Cleanup(func() { require.NoError(t, log.Close(false)) })
	var records []Record
	for i := range int64(1000) {
		records = append(records, Record{Revision{Main: i + 1}, false, bytes.Repeat([]byte{byte(i)}, partlySize)})
	}
	for i, size := range sizes {
		records[i].Value = make([]byte, size)
	}
	log.Append(records)
	require.NoError(t, log.Flush())
	p := &log.mu.now.parts[0]
	end, _ := p.block(records[cached].Revision)
	f := &partlyCached{File: p.reads, cached: end}
	p.reads = f
	r := log.NewReader()
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r, records, f
}

func TestPrefetch_JoinsNeighboursAndLimitsItsBytes(t *testing.T) {
	r, records, f := newPartlyCached(t, 0)
	at := func(main int64) Wanted { return Wanted{Revision{Main: main}, partlySize} }
	r.Prefetch(at(1), at(2), at(3), at(10), at(5000))
	require.EqualValues(t, 2, f.requests)
	require.InEpsilon(t, 4*partlySize, f.requested, 0.01)

	var all []Wanted
	for _, one := range records {
		all = append(all, at(one.Revision.Main))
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
		require.Equal(t, i+1, f.calls)
		require.EqualValues(t, waits, r.log.Waits())
	}
}

func TestReadSized_WaitsOnlyForTheRequestedBytes(t *testing.T) {
	r, records, f := newPartlyCached(t, 0)
	_, err := r.Request(Wanted{records[5].Revision, partlySize})
	require.ErrorIs(t, err, ErrRequested)
	got, err := r.ReadSized(Wanted{records[5].Revision, partlySize})
	require.NoError(t, err)
	require.Equal(t, records[5], got)
	require.EqualValues(t, f.requested, f.bytes)
}

func TestReadAtOnce_SkipsALargeNeighbour(t *testing.T) {
	r, records, f := newPartlyCached(t, 1, 100, 1<<20)
	f.cached = 4 << 10
	got, ok, _ := r.ReadAtOnce(Wanted{records[0].Revision, 100})
	require.True(t, ok)
	require.Equal(t, records[0], got)

	_, ok, _ = r.ReadAtOnce(Wanted{records[1].Revision, 100})
	require.False(t, ok, "a wrong size")
	require.Zero(t, r.log.Waits())
}

// The larger blocks of earlier versions have the same effect as a size that is too small.
func TestReadAtOnce_FallsBackToTheWholeBlock(t *testing.T) {
	r, records, _ := newPartlyCached(t, 1, 20_000)
	got, ok, _ := r.ReadAtOnce(Wanted{records[0].Revision, 1})
	require.True(t, ok)
	require.Equal(t, records[0], got)
}

func TestReadAtOnce_RefusesADamagedRecord(t *testing.T) {
	r, records, _ := newPartlyCached(t, 2, 100, 20_000)
	p := &r.set.parts[0]
	begin, _ := p.block(records[0].Revision)
	b, err := os.ReadFile(p.path)
	require.NoError(t, err)
	b[begin+recordBytes+50]++
	require.NoError(t, os.WriteFile(p.path, b, 0o600))

	w := Wanted{records[0].Revision, 100}
	_, ok, onDisk := r.ReadAtOnce(w)
	require.False(t, ok)
	require.False(t, onDisk)
	_, err = r.ReadSized(w)
	require.ErrorAs(t, err, new(*DamageError))
}

func TestPrefetch_CoversTheLargestReadOfABlock(t *testing.T) {
	r, records, f := newPartlyCached(t, 0, 800, 10, 1<<20)
	r.Prefetch(Wanted{records[0].Revision, 800}, Wanted{records[1].Revision, 10})
	require.EqualValues(t, blockBytes+recordBytes+800, f.requested)
}
