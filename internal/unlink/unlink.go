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

// StepBytes is the space that is freed in one step.
const StepBytes = 4 << 20

// File deletes a file durably. If rest is set, File frees the space in steps, and calls rest after each step. A file that
// has another link or is open elsewhere keeps its content. If ctx ends, the remaining space is freed at once.
func File(ctx context.Context, fs vfs.FS, path string, rest func()) error {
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
		shrink(ctx, f, rest)
	}
	return nil
}

// All deletes a file, or a directory with its content. A missing path is no error. It frees space as File does, but the
// deletion is not durable: a crash may leave any of the files, and parts of them.
func All(ctx context.Context, fs vfs.FS, path string, rest func()) error {
	if rest != nil {
		// Unlike vfs, WalkDir follows no symbolic links. RemoveAll deletes the files that are skipped, and reports errors.
		_ = filepath.WalkDir(path, func(file string, _ os.DirEntry, _ error) error {
			if f := openLastLink(fs, file); f != nil {
				defer f.Close()
				if fs.Remove(file) == nil {
					shrink(ctx, f, rest)
				}
			}
			return ctx.Err()
		})
	}
	return fs.RemoveAll(path)
}
