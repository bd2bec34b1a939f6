package datadir

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// failFrom makes a disk fail after the given number of calls: for ever, or for one call. Opens and reads never fail. hit ends the
// fault, and reports whether a call has failed.
func failFrom(fs *disk.FS, calls int, forever bool) (hit func() bool) {
	left, failed := calls, false
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpRead || op == disk.OpOpen {
			return nil
		}
		left--
		if left == -1 || left < 0 && forever {
			failed = true
			return syscall.EIO
		}
		return nil
	})
	return func() bool { fs.Inject(nil); return failed }
}

// lives calls fn with the disk as the next process finds it: after the end of this process, and after power cuts.
func lives(fs *disk.FS, seed int, fn func(*disk.FS)) {
	fn(fs.KillImage())
	for _, cut := range []disk.Crash{disk.LoseAll{}, disk.Random(uint64(seed))} {
		fn(fs.CrashImage(cut))
	}
}

func faultyOptions(fs *disk.FS, self uint64) Options {
	return Options{
		FS: fs, Path: "data", WAL: wal.Options{Salt: 1, SegmentBytes: 16 << 10}, Store: store.Options{DisableAutomaticCompactions: true},
		Begin:      NewCluster(self, []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}, {ID: 2, PeerURLs: []string{"http://127.0.0.1:2"}}}),
		Background: func(do func()) { do() },
	}
}

// The first start fails at any call. The next one succeeds.
func TestOpen_FirstStartFailsAnywhere(t *testing.T) {
	for _, forever := range []bool{false, true} {
		for calls, failed := 0, true; failed; calls++ {
			fs := disk.New()
			hit := failFrom(fs, calls, forever)
			d, err := Open(faultyOptions(fs, 1))
			failed = hit()
			if err == nil {
				require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
			}
			lives(fs, calls, func(fs *disk.FS) {
				d, err := Open(faultyOptions(fs, 1))
				require.NoError(t, err, "after %d calls", calls)
				require.Len(t, d.Recovered.Entries, 2)
				require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
			})
		}
	}
}

// The install of a snapshot fails at any call. The next start has the old state or the new one, and keeps it after a power cut.
func TestInstall_FailsAnywhere(t *testing.T) {
	from := openMember(t, disk.New(), 1)
	b := from.Store().NewBatch()
	b.SetRecord(store.Revision{Main: 5}, false, []byte("value"), nil)
	b.SetApplied(store.Applied{Index: 9, Term: 3, Revision: 5})
	require.NoError(t, b.Commit())
	_, err := from.Checkpoint()
	require.NoError(t, err)
	r, err := from.Archive(9)
	require.NoError(t, err)
	archive, err := io.ReadAll(r)
	require.NoError(t, err)

	install := func(d *Data) error {
		if err := d.Receive(9, 3, bytes.NewReader(archive)); err != nil {
			return err
		}
		in, err := d.Take(9, 3)
		if err != nil {
			return err
		}
		at := wal.Position{Index: 9, Term: 3}
		if err := errors.Join(d.Log.Append(wal.Batch{Installing: &wal.Installing{Position: at}}), d.Log.Sync()); err != nil {
			return err
		}
		old, err := d.Switch(in, nil)
		if err != nil {
			return err
		}
		if err := d.Log.Reset(at); err != nil {
			return err
		}
		d.Retire(old, func(error) {})
		return nil
	}
	olds, news := 0, 0
	for _, forever := range []bool{false, true} {
		for calls, failed := 0, true; failed; calls++ {
			fs := disk.New()
			d, err := Open(faultyOptions(fs, 2))
			require.NoError(t, err)
			hit := failFrom(fs, calls, forever)
			err = install(d)
			if failed = hit(); !failed {
				require.NoError(t, err)
			}
			lives(fs, calls, func(fs *disk.FS) {
				d, err := Open(faultyOptions(fs, 2))
				require.NoError(t, err, "after %d calls", calls)
				applied := d.Applied.Index
				require.Contains(t, []uint64{0, 9}, applied)
				if applied == 0 {
					olds++
				} else {
					news++
				}
				d, err = Open(faultyOptions(fs.CrashImage(disk.LoseAll{}), 2))
				require.NoError(t, err, "after %d calls and a power cut", calls)
				require.Equal(t, applied, d.Applied.Index)
			})
		}
	}
	t.Logf("%d starts with the old state, %d with the new one", olds, news)
	require.Positive(t, olds)
	require.Positive(t, news)
}

// Folders above the data directory may be on a file system that is read-only and cannot sync them.
func TestOpen_BelowAReadOnlyFileSystem(t *testing.T) {
	fs := disk.New()
	require.NoError(t, fs.MkdirAll("root/mount", 0o700))
	refused := false
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpSyncDir && path == "root" {
			refused = true
			return syscall.EINVAL
		}
		return nil
	})
	o := faultyOptions(fs, 1)
	o.Path = "root/mount/data"
	d, err := Open(o)
	require.NoError(t, err)
	require.True(t, refused)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// A store or a log that has failed returns the same error again when it is closed.
func TestOpen_NamesTheCauseOfAFailureOnce(t *testing.T) {
	fill := func(s *store.Store) (store.Applied, error) {
		if err := s.Flush(); err != nil {
			return store.Applied{}, err
		}
		b := s.NewBatch()
		b.SetMeta("name", []byte("value"))
		if err := b.Commit(); err != nil {
			return store.Applied{}, err
		}
		return store.Applied{Index: 1, Term: 1}, s.Flush()
	}
	for _, fill := range []func(*store.Store) (store.Applied, error){nil, fill} {
		for calls, failed := 0, true; failed; calls++ {
			fs := disk.New()
			o := faultyOptions(fs, 1)
			o.Store.MemTableBytes = 1 << 20
			begin, err := o.Begin()
			require.NoError(t, err)
			begin.Fill = fill
			o.Begin = func() (Beginning, error) { return begin, nil }
			hit := failFrom(fs, calls, false)
			d, err := Open(o)
			if failed = hit(); err == nil {
				require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
			} else {
				assert.Equal(t, 1, strings.Count(err.Error(), syscall.EIO.Error()), "%v", err)
			}
		}
	}
}

// undeletable returns a copy on a disk that fails until hit is called.
func undeletable(t *testing.T) (d *Data, c *Copy, hit func() bool) {
	fs := disk.New()
	d = openMember(t, fs, 1)
	setApplied(t, d, 1, 1)
	c, err := d.Copy(t.Context())
	require.NoError(t, err)
	return d, c, failFrom(fs, 0, true)
}

func TestRetryDeletions_DeletesACopyAfterAFailure(t *testing.T) {
	d, c, hit := undeletable(t)
	require.ErrorIs(t, c.Close(), syscall.EIO)
	var failures []error
	failed := func(err error) { failures = append(failures, err) }
	d.RetryDeletions(failed)
	require.True(t, hit())
	require.True(t, d.shared())

	d.RetryDeletions(failed)
	require.False(t, d.shared())
	require.Len(t, failures, 1)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

func TestRelease_LeavesAFailedDeletionForLater(t *testing.T) {
	d, c, hit := undeletable(t)
	require.NoError(t, c.Release())
	require.True(t, hit())
	require.True(t, d.shared())

	d.RetryDeletions(func(err error) { t.Error(err) })
	require.False(t, d.shared())
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}
