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
