package segment

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// A value ends with the bytes of a footer, and a crash leaves these bytes at the end of the segment.
func TestOpen_TakesNoValueForAFooter(t *testing.T) {
	for name, forged := range map[string]footer{
		"without records": {index: headerBytes},
		"with an index":   {index: headerBytes + recordBytes, entries: []entry{{offset: headerBytes}}, last: Revision{Main: 1 << 30}},
		"with the true end of the records": {
			index: headerBytes + 29*(recordBytes+100+entryBytes+footerBytes), entries: []entry{{main: 20, offset: headerBytes}},
		},
	} {
		value := forged.append(bytes.Repeat([]byte("v"), 100), 0)
		for _, torn := range []bool{false, true} {
			t.Log(name, "torn:", torn)
			r := newRig(t, 1)
			for r.main = 1; r.main < 30; r.main++ {
				r.needed = append(r.needed, Record{Revision: Revision{Main: r.main}, Value: value})
			}
			r.log.Append(r.needed)
			require.NoError(t, r.log.Flush())
			r.fs = r.fs.KillImage()
			if torn {
				cut := appendRecordHeader(nil, 1, &Record{Revision: Revision{Main: r.main}, Value: bytes.Repeat(value, 2)})
				r.appendToFile("log/"+segmentName(1), append(cut, value...))
			}
			for range 2 {
				r.open()
				r.check()
				r.verify()
				r.fs = r.fs.CrashImage(disk.LoseAll{})
			}
		}
	}
}

func (r *rig) appendToFile(path string, b []byte) {
	f, err := r.fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	require.NoError(r.t, err)
	info, err := f.Stat()
	require.NoError(r.t, err)
	_, err = f.WriteAt(b, info.Size())
	require.NoError(r.t, err)
	require.NoError(r.t, f.Close())
}

func TestOpen_AppendsNoSecondFooter(t *testing.T) {
	r := newRig(t, 1)
	r.append(3)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Close(true))
	path := "log/" + segmentName(1)
	before, err := r.fs.Stat(path)
	require.NoError(t, err)
	size := before.Size()
	r.open()
	after, err := r.fs.Stat(path)
	require.NoError(t, err)
	require.Equal(t, size, after.Size())
}

func TestOpen_RefusesATransactionWithoutItsLastRecord(t *testing.T) {
	r := newRig(t, 1)
	r.needed = []Record{{Revision: Revision{1, 0}}, {Revision: Revision{1, 1}}}
	r.log.Append(r.needed[:1])
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Close(false))
	require.ErrorContains(t, New(r.options()).Open(r.newest), segmentName(1)+" is damaged")
}

// Open compares only the newest index with its records. In older segments, the checksum is the only protection.
func TestOpen_RebuildsADamagedIndex(t *testing.T) {
	r := newRig(t, 1)
	for range 2 {
		r.append(3)
		require.NoError(t, r.log.Flush())
		require.NoError(t, r.log.Seal())
	}
	whole, oldest := r.fs, r.log.mu.now.parts[0]
	require.NoError(t, r.log.Close(true))
	for i := range int64(entryBytes*len(oldest.entries) + footerBytes) {
		r.fs = whole.KillImage()
		require.NoError(t, r.fs.Flip(oldest.path, oldest.end+i, 1))
		require.ErrorContains(t, Verify(r.fs, oldest.path, nil), oldest.path, "byte %d", i)
		r.open()
		r.check()
		r.verify()
	}
}

// crashWithLeftovers leaves a segment without an index, and an unfinished one.
func (r *rig) crashWithLeftovers() {
	r.fill(3)
	require.NoError(r.t, r.log.Close(false))
	require.NoError(r.t, r.fs.WriteFile("log/"+segmentName(2)+unfinishedSuffix, nil))
}

func TestOpen_ReadOnlyChangesNoFile(t *testing.T) {
	r := newRig(t, 1)
	r.crashWithLeftovers()
	r.forbidWrites()
	o := r.options()
	o.ReadOnly = true
	r.log = New(o)
	require.NoError(t, r.log.Open(r.newest))
	r.check()
}

// With a wrong lower bound, each record would be returned for another revision.
func TestOpen_RefusesADamagedHeader(t *testing.T) {
	r := newRig(t, 1)
	r.fill(3)
	require.NoError(t, r.log.Close(true))
	whole := r.fs
	for i := range int64(headerBytes) {
		r.fs = whole.KillImage()
		require.NoError(t, r.fs.Flip("log/"+segmentName(1), i, 1))
		require.ErrorIs(t, New(r.options()).Open(r.newest), errHeader, "byte %d", i)
	}
}

func TestOpen_EndsASegmentAtARecordThatIsOutOfOrder(t *testing.T) {
	r := newRig(t, 1)
	r.fill(3)
	require.NoError(t, r.log.Close(false))
	r.appendToFile("log/"+segmentName(1), appendRecordHeader(nil, 1, &Record{Revision: Revision{Main: 1}}))
	r.open()
	r.check()
}

func TestOpen_DeletesReplacedSegments(t *testing.T) {
	r := newRig(t, 1)
	r.fill(10)
	require.NoError(t, r.log.Seal())
	r.dropFirst(9)
	r.rewrite()
	require.NoError(t, r.log.Close(false))
	require.Len(t, r.files(), 2)
	r.open()
	require.Equal(t, []string{segmentName(2)}, r.files())
	r.check()
}
