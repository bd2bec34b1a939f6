package segment

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// shrinkBytes is the space that shrink frees in one step.
const shrinkBytes = 4 << 20

// shrink frees the space of a deleted file in steps, and calls rest after each step. A file system that is mounted with
// discard passes all freed blocks to the disk at once, and a sync of the raft log waits behind them.
//
// shrink does nothing if a copy of the store has a link to the file, or if the file is open elsewhere. It ends at the first
// error, because closing the file frees the space, too.
func shrink(f vfs.File, rest func()) {
	fd := f.Fd()
	var stat unix.Stat_t
	if fd == vfs.InvalidFd || unix.Fstat(int(fd), &stat) != nil || stat.Nlink > 0 || !openOnce(fd) {
		return
	}
	for size := stat.Size - shrinkBytes; size > 0; size -= shrinkBytes {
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
