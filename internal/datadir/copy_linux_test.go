package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/unlink"
	"etcd.alt/internal/wal"
)

// After a compaction, a copy has the last links to large files.
func TestCopy_CloseFreesSpaceInStepsUntilTheStop(t *testing.T) {
	rests := 0
	d, err := Open(Options{
		FS: vfs.Default, Path: t.TempDir(), WAL: wal.Options{Salt: 1, SegmentBytes: 16 << 10},
		Begin: NewCluster(1, []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}}),
		Pace:  func() func() { return func() { rests++ } },
	})
	require.NoError(t, err)
	b := d.Store().NewBatch()
	b.SetApplied(store.Applied{Index: 1, Term: 1, Revision: 1})
	require.NoError(t, b.Commit())
	var copies [2]*Copy
	for i := range copies {
		copies[i], err = d.Copy(t.Context())
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(copies[i].dir, "compacted"), make([]byte, 3*unlink.StepBytes), 0o600))
	}
	for i, want := range []int{2, 0} {
		rests = 0
		require.NoError(t, copies[i].Close())
		require.Equal(t, want, rests)
		require.NoDirExists(t, copies[i].dir)
		d.StopCopies()
	}
	require.NoError(t, d.Log.Close())
	require.NoError(t, d.Close())
}
