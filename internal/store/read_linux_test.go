package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"etcd.alt/internal/segment"
)

// The kernel has only the second half of a segment in memory. ReadRecords does not wait for the first half before it passes on the second.
func TestReadRecords_RequestsMissingRecordsTogether(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(Options{Dir: dir})
	require.NoError(t, err)
	defer s.Close()
	const records = 20_000
	value := func(r Revision) []byte { return bytes.Repeat(fmt.Appendf(nil, "%08d", r.Main), 10+int(r.Main%100)) }
	b := s.NewBatch()
	for main := int64(1); main <= records; main++ {
		b.SetRecord(Revision{Main: main}, false, value(Revision{Main: main}), []byte("entry"))
	}
	require.NoError(t, b.Commit())
	require.NoError(t, s.Flush())
	paths, err := filepath.Glob(filepath.Join(dir, "*"+segment.Suffix))
	require.NoError(t, err)
	require.Len(t, paths, 1)
	f, err := os.Open(paths[0])
	require.NoError(t, err)
	defer f.Close()

	require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	if _, err := unix.Preadv2(int(f.Fd()), [][]byte{make([]byte, 1<<20)}, 0, unix.RWF_NOWAIT); !errors.Is(err, unix.EAGAIN) {
		t.Skipf("the file system keeps all pages in memory, or has no reads that do not wait: %v", err)
	}

	overtaken := false
	for _, step := range []int64{1, 7, 200} { // with and without reading ahead
		whole, err := os.ReadFile(paths[0])
		require.NoError(t, err)
		require.NoError(t, unix.Fadvise(int(f.Fd()), 0, int64(len(whole)/2), unix.FADV_DONTNEED))
		var revs []Revision
		for main := int64(1); main <= records; main += step {
			revs = append(revs, Revision{Main: main})
		}
		var order []int
		var list []Wanted
		for _, rev := range revs {
			list = append(list, Wanted{Revision: rev}) // the size is only a hint
		}
		_, err = s.ReadRecords(list, func(i int, got []byte) {
			order = append(order, i)
			require.Equal(t, value(revs[i]), got)
		})
		require.NoError(t, err)
		require.Len(t, order, len(revs))
		overtaken = overtaken || !slices.IsSorted(order)
		slices.Sort(order)
		require.Len(t, slices.Compact(order), len(revs))
	}
	require.True(t, overtaken)
}
