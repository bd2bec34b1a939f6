package unlink

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// lastLinkBytes returns the size of a regular file if path is its only name, and otherwise 0.
func lastLinkBytes(path string) int64 {
	var stat unix.Stat_t
	if unix.Lstat(path, &stat) != nil || stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Nlink > 1 {
		return 0
	}
	return stat.Size
}

// openLastLink opens path for shrink. It returns nil unless path is the only name of a regular file of more than one step.
func openLastLink(fs vfs.FS, path string) vfs.File {
	if lastLinkBytes(path) <= StepBytes {
		return nil
	}
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil
	}
	return f
}

// shrink frees the space of a deleted file in steps, and calls rest after each step. It does nothing if the file still has
// a link, or is open elsewhere. It ends with ctx and at the first error, because closing the file frees the space, too.
func shrink(ctx context.Context, f vfs.File, step func() int64, rest func()) {
	fd := f.Fd()
	var stat unix.Stat_t
	if fd == vfs.InvalidFd || unix.Fstat(int(fd), &stat) != nil || stat.Nlink > 0 || !openOnce(fd) {
		return
	}
	for size := stat.Size - step(); size > 0 && ctx.Err() == nil; size -= step() {
		if unix.Ftruncate(int(fd), size) != nil || f.Sync() != nil {
			return
		}
		rest()
	}
}

// openOnce reports whether fd is the only open descriptor of its file in all processes. Only then does the kernel grant a
// write lease.
func openOnce(fd uintptr) bool {
	if _, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return false
	}
	_, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_UNLCK)
	return err == nil
}
