package datadir

import (
	"bytes"
	"crypto/rand"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// damageFile writes values to the store and flips a bit in the middle of the
// table, or the segment, that has one. It returns the path of the file.
func damageFile(t *testing.T, d *Data, fs *disk.FS, index uint64, suffix string) (path string) {
	t.Helper()
	value := make([]byte, 16<<10)
	_, _ = rand.Read(value)
	b := d.Store().NewBatch()
	b.SetRecord(store.Revision{Main: int64(index)}, false, value, value)
	b.SetApplied(store.Applied{Index: index, Term: 3, Revision: int64(index)})
	require.NoError(t, b.Commit())
	require.NoError(t, d.Store().Flush())
	names, err := fs.List(d.Store().Dir())
	require.NoError(t, err)
	for _, name := range names {
		if b, _ := fs.ReadFile(d.Store().Dir() + "/" + name); strings.HasSuffix(name, suffix) && len(b) > len(value) {
			path = d.Store().Dir() + "/" + name
			require.NoError(t, fs.Flip(path, int64(len(b)/2), 1))
		}
	}
	require.NotEmpty(t, path)
	return path
}

func TestCheckpoint_DamagedStoreIsNotOffered(t *testing.T) {
	for _, suffix := range []string{".sst", segment.Suffix} {
		t.Run(suffix, func(t *testing.T) {
			fs := disk.New()
			d := openMember(t, fs, 1)
			table := damageFile(t, d, fs, 9, suffix)
			_, err := d.Checkpoint()
			require.ErrorContains(t, err, table[strings.LastIndex(table, "/"):]+" is damaged")
			require.ErrorContains(t, err, d.Store().Dir())
			_, err = d.Archive(9)
			require.Error(t, err, "there is no copy")
			_, _, err = d.Store().Applied()
			require.NoError(t, err, "the store goes on")
			require.NoError(t, d.Log.Close())
			require.NoError(t, d.Close())
		})
	}
}

// A member of an older version sends its store without verifying it.
func TestReceive_StoreThatWasDamagedAtTheSenderIsRefused(t *testing.T) {
	for _, suffix := range []string{".sst", segment.Suffix} {
		t.Run(suffix, func(t *testing.T) {
			fs := disk.New()
			from, to := openMember(t, fs, 1), openMember(t, disk.New(), 2)
			damageFile(t, from, fs, 9, suffix)
			require.NoError(t, from.Store().Checkpoint("copy"))
			archive, err := newArchive(fs, "copy")
			require.NoError(t, err)
			before := to.Store().Dir()
			require.ErrorContains(t, to.Receive(9, 3, archive), "is damaged")
			require.NoError(t, archive.Close())
			_, err = to.Take(9, 3)
			require.Error(t, err, "there is nothing to install")
			require.Equal(t, before, to.Store().Dir())
			for _, d := range []*Data{from, to} {
				require.NoError(t, d.Log.Close())
				require.NoError(t, d.Close())
			}
		})
	}
}

func TestReceive_FailureOfTheReceiverIsNoDamageAtTheSender(t *testing.T) {
	for op, failure := range map[disk.Op]error{disk.OpOpen: syscall.EMFILE, disk.OpRead: syscall.EIO} {
		fs := disk.New()
		d := openMember(t, fs, 1)
		archive := archiveOf(t, d)
		fs.Inject(func(o disk.Op, path string) error {
			if o == op && strings.HasSuffix(path, ".sst") && !strings.HasPrefix(path, d.Store().Dir()) {
				return failure
			}
			return nil
		})
		err := d.Receive(9, 3, bytes.NewReader(archive))
		fs.Inject(nil)
		require.ErrorIs(t, err, failure)
		require.NotErrorIs(t, err, errArchive)
		require.NoError(t, d.Log.Close())
		require.NoError(t, d.Close())
	}
}
