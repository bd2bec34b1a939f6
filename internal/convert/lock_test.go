package convert

import (
	"io"
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/internal/datadir"
	"etcd.alt/test/sim/disk"
)

// stepFS calls after with steps such as "rename data/converted", so that a test can act as a second process between
// two steps. The step of a rename has the new name.
type stepFS struct {
	vfs.FS
	after func(step string)
}

func (s stepFS) Rename(from, to string) error {
	defer s.after("rename " + to)
	return s.FS.Rename(from, to)
}

func (s stepFS) Stat(name string) (vfs.FileInfo, error) {
	defer s.after("stat " + name)
	return s.FS.Stat(name)
}

func (s stepFS) Lock(name string) (io.Closer, error) {
	lock, err := s.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return closer(func() error {
		defer s.after("unlock " + name)
		return lock.Close()
	}), nil
}

type closer func() error

func (c closer) Close() error { return c() }

// once returns options for a conversion that calls do after the first occurrence of a step.
func once(t *testing.T, fs vfs.FS, step string, do func()) Options {
	done := false
	t.Cleanup(func() { require.True(t, done, "no step %q", step) })
	return Options{Path: "data", Logger: zap.NewNop(), FS: stepFS{fs, func(s string) {
		if s == step && !done {
			done = true
			do()
		}
	}}}
}

// A second conversion deletes the new data as soon as it can lock the database.
func TestFromUpstream_HoldsTheLockThroughTheSwitch(t *testing.T) {
	fs := left(t, "killed")
	o := Options{FS: fs, Path: "data", Logger: zap.NewNop(), Lock: func(string) (io.Closer, error) {
		return closer(func() error {
			require.NoError(t, fs.RemoveAll("data/converting"))
			return fs.RemoveAll("data/converted")
		}), nil
	}}
	require.NoError(t, FromUpstream(t.Context(), o))
	require.EqualValues(t, 24, open(t, fs).View().Keys.Revision)
}

func TestFromUpstream_FailsIfTheNewDataIsGone(t *testing.T) {
	fs := left(t, "killed")
	o := once(t, fs, "rename data/converted", func() { require.NoError(t, fs.RemoveAll("data/converted/member")) })
	require.ErrorIs(t, FromUpstream(t.Context(), o), os.ErrNotExist)
	require.ErrorContains(t, convert(fs), "move data/upstream-member to data/member", "the next start must not bootstrap either")
}

func TestFromUpstream_RefusesAStartDuringTheSwitch(t *testing.T) {
	fs := left(t, "killed")
	o := once(t, fs, "rename data/upstream-member", func() { require.ErrorIs(t, convert(fs), datadir.ErrInUse) })
	require.NoError(t, FromUpstream(t.Context(), o))
	require.EqualValues(t, 24, open(t, fs).View().Keys.Revision)
}

// Another process converts the data while this one inspects the directory, and ends after it has moved the old data.
func TestFromUpstream_KeepsTheDataOfAnOvertakingConversion(t *testing.T) {
	for _, step := range []string{"stat data/member", "stat data/current", "stat data/member/snap/db"} {
		t.Run(step, func(t *testing.T) {
			fs := left(t, "killed")
			require.NoError(t, fs.MkdirAll("data/converted", 0o700))
			o := once(t, fs, step, func() {
				fs.Inject(func(op disk.Op, path string) error {
					if op == disk.OpRename && path == "data/member" {
						return syscall.EIO
					}
					return nil
				})
				require.Error(t, convert(fs))
				fs.Inject(nil)
			})
			_ = FromUpstream(t.Context(), o) // it may fail, but must keep the data
			require.NoError(t, convert(fs))
			require.EqualValues(t, 24, open(t, fs).View().Keys.Revision)
		})
	}
}

// A member or a second conversion can change the directory as soon as it is unlocked.
func TestToUpstream_HoldsTheLockThroughTheSwitch(t *testing.T) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	o := once(t, fs, "unlock data/lock", func() {
		_, err := fs.Stat("data/member/snap/db")
		require.NoError(t, err)
	})
	require.NoError(t, ToUpstream(o, "3.7.0"))
}

// The lower layer of an overlay gives this error.
func TestFromUpstream_AdvisesIfTheOldDataCannotBeMoved(t *testing.T) {
	fs := left(t, "killed")
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRename && path == "data/upstream-member" {
			return syscall.EXDEV
		}
		return nil
	})
	require.ErrorContains(t, convert(fs), "convert the copy")
	fs.Inject(nil)
	require.NoError(t, convert(fs))
	require.EqualValues(t, 24, open(t, fs).View().Keys.Revision)
}
