// Package unlink deletes large files without delaying the syncs of other files.
//
// A file system that is mounted with discard passes all freed blocks to the disk at once, and a sync of the raft log waits
// behind them. So on Linux, a deleted file is kept open and truncated in steps.
package unlink

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// StepBytes is the space that is freed in one step, unless Step returns more.
const StepBytes = 4 << 20

const (
	doublingBytes = 1 << 30 // the excess of garbage that doubles the step
	mostDoublings = 20      // a step is then larger than any file
)

// Step returns the size of a step in dir, where garbage bytes are not freed yet. Each step takes a sync, so small steps may
// free space more slowly than garbage arises. The step doubles with each GiB of garbage above tolerated, or with each quarter
// of the free space that the garbage equals, whichever is more. The first GiB and the first quarter do not count.
func Step(fs vfs.FS, dir string, garbage, tolerated int64) int64 {
	n := (garbage - tolerated) / doublingBytes
	if u, err := fs.GetDiskUsage(dir); err == nil && u.TotalBytes > 0 {
		n = max(n, garbage/int64(max(u.AvailBytes/4, 1)))
	}
	return StepBytes << min(max(n-1, 0), mostDoublings)
}

// File deletes a file durably. If rest is set, File frees the space in steps. It calls step for the bytes of each one, and rest
// after it. A file that has another link or is open elsewhere keeps its content. If ctx ends, the remaining space is freed at once.
func File(ctx context.Context, fs vfs.FS, path string, step func() int64, rest func()) error {
	var f vfs.File
	if rest != nil {
		if f = openLastLink(fs, path); f != nil {
			defer f.Close() // frees the space that shrink has left
		}
	}
	if err := fs.Remove(path); err != nil {
		return err
	}
	// The deletion is durable before the file shrinks, so a crash never leaves a part of the file.
	dir, err := fs.OpenDir(fs.PathDir(path))
	if err != nil {
		return err
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		return err
	}
	if f != nil {
		shrink(ctx, f, step, rest)
	}
	return nil
}

// All deletes a file, or a directory with its content. A missing path is no error. It frees space as File does, but the
// deletion is not durable: a crash may leave any of the files, and parts of them. The amount to free is fixed, so the steps
// grow only if the disk is short of space.
func All(ctx context.Context, fs vfs.FS, path string, rest func()) error {
	if rest != nil {
		var files []string
		var garbage int64
		// Unlike vfs, WalkDir follows no symbolic links. RemoveAll deletes the files that are skipped, and reports errors.
		_ = filepath.WalkDir(path, func(file string, _ os.DirEntry, _ error) error {
			files, garbage = append(files, file), garbage+lastLinkBytes(file)
			return ctx.Err()
		})
		for i := 0; i < len(files) && ctx.Err() == nil; i++ {
			file, bytes := files[i], lastLinkBytes(files[i])
			if f := openLastLink(fs, file); f != nil {
				step := Step(fs, fs.PathDir(file), garbage, garbage)
				if fs.Remove(file) == nil {
					shrink(ctx, f, func() int64 { return step }, rest)
				}
				_ = f.Close() // frees the space that shrink has left
			}
			garbage -= bytes
		}
	}
	return fs.RemoveAll(path)
}
