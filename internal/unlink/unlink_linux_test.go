package unlink

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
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
	file := func(ctx context.Context, fs vfs.FS, path string, rest func()) error {
		return File(ctx, fs, path, func() int64 { return StepBytes }, rest)
	}
	directory := func(ctx context.Context, fs vfs.FS, path string, rest func()) error {
		return All(ctx, fs, filepath.Dir(path), rest)
	}
	for name, unlink := range map[string]func(context.Context, vfs.FS, string, func()) error{"File": file, "All": All, "All of a directory": directory} {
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
	require.NoError(t, File(t.Context(), fs, "/file", func() int64 { return StepBytes }, nil))
	_, err = fs.CrashClone(vfs.CrashCloneCfg{}).Stat("/file")
	require.ErrorIs(t, err, os.ErrNotExist)
}

// freeSpace is a file system that reports a fixed free space.
type freeSpace struct {
	vfs.FS
	bytes uint64
}

func (f freeSpace) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.bytes, TotalBytes: 1 << 50}, nil
}

func TestAll_StepsGrowIfSpaceIsShort(t *testing.T) {
	for free, want := range map[uint64]int{5 * fileBytes: 2 + 2, 4 * fileBytes: 1 + 2, 2 * fileBytes: 0 + 1, 0: 0} {
		dir := t.TempDir()
		require.NoError(t, os.Rename(largeFile(t), filepath.Join(dir, "a")))
		require.NoError(t, os.Rename(largeFile(t), filepath.Join(dir, "b")))
		require.NoError(t, os.Link(largeFile(t), filepath.Join(dir, "c"))) // frees nothing, so it does not count
		rests := 0
		require.NoError(t, All(t.Context(), freeSpace{vfs.Default, free}, dir, func() { rests++ }))
		assert.Equal(t, want, rests, "with %d free bytes", free)
		require.NoDirExists(t, dir)
	}
}
