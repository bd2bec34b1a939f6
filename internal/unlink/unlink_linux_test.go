package unlink

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

const fileBytes = 3 * StepBytes

// largeFile creates a file of three steps in a new directory.
func largeFile(t *testing.T) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, fileBytes))
	return path
}

func requireWhole(t *testing.T, info os.FileInfo, err error) {
	t.Helper()
	require.NoError(t, err)
	require.EqualValues(t, fileBytes, info.Size())
}

func TestUnlink(t *testing.T) {
	directory := func(ctx context.Context, fs vfs.FS, path string, rest func()) error {
		return All(ctx, fs, filepath.Dir(path), rest)
	}
	for name, unlink := range map[string]func(context.Context, vfs.FS, string, func()) error{"File": File, "All": All, "All of a directory": directory} {
		// steps deletes path, and returns the number of rests.
		steps := func(t *testing.T, path string) (n int) {
			require.NoError(t, unlink(t.Context(), vfs.Default, path, func() {
				require.NoFileExists(t, path)
				n++
			}))
			require.NoFileExists(t, path)
			return n
		}
		t.Run(name+"/frees space in steps", func(t *testing.T) {
			require.Equal(t, 2, steps(t, largeFile(t)), "the last step is the close")
		})
		t.Run(name+"/leaves the target of a link whole", func(t *testing.T) {
			for _, link := range []func(target, path string) error{os.Link, os.Symlink} {
				target, path := largeFile(t), filepath.Join(t.TempDir(), "link")
				require.NoError(t, link(target, path))
				require.Zero(t, steps(t, path))
				info, err := os.Stat(target)
				requireWhole(t, info, err)
			}
		})
		t.Run(name+"/leaves an open file whole", func(t *testing.T) {
			f, err := os.Open(largeFile(t))
			require.NoError(t, err)
			defer f.Close()
			require.Zero(t, steps(t, f.Name()))
			info, err := f.Stat()
			requireWhole(t, info, err)
		})
		t.Run(name+"/stops resting when the context ends", func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			path, rests := largeFile(t), 0
			require.NoError(t, unlink(ctx, vfs.Default, path, func() { rests++; cancel() }))
			require.Equal(t, 1, rests)
			require.NoFileExists(t, path)
		})
	}
}

func TestAll_FollowsNoLinkToADirectory(t *testing.T) {
	target, dir := largeFile(t), t.TempDir()
	require.NoError(t, os.Symlink(filepath.Dir(target), filepath.Join(dir, "link")))
	require.NoError(t, All(t.Context(), vfs.Default, dir, func() {}))
	require.NoDirExists(t, dir)
	info, err := os.Stat(target)
	requireWhole(t, info, err)
}

func TestAll_AcceptsAMissingPath(t *testing.T) {
	require.NoError(t, All(t.Context(), vfs.Default, filepath.Join(t.TempDir(), "missing"), func() {}))
}

func TestFile_StaysDeletedAfterACrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	f, err := fs.Create("/file", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	dir, err := fs.OpenDir("/")
	require.NoError(t, err)
	require.NoError(t, errors.Join(f.Close(), dir.Sync(), dir.Close()))
	require.NoError(t, File(t.Context(), fs, "/file", nil))
	_, err = fs.CrashClone(vfs.CrashCloneCfg{}).Stat("/file")
	require.ErrorIs(t, err, os.ErrNotExist)
}
