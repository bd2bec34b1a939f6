package segment

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// readPageCache is readAtOnce for a file of the operating system.
//
// The call does not wait for the bytes. But newer kernels begin to read them, and sleep if the queue of the disk is full. So Go's
// scheduler must know of the call. Otherwise a garbage collection would stop all goroutines until the disk answers.
func readPageCache(f vfs.File, b []byte, offset int64) (ok, onDisk bool) {
	fd := f.Fd()
	if fd == vfs.InvalidFd || len(b) == 0 {
		return false, false
	}
	v := unix.Iovec{Base: unsafe.SliceData(b)}
	v.SetLen(len(b))
	// The kernel takes the offset in two halves, of which 64-bit systems use only the first.
	n, _, e := unix.Syscall6(unix.SYS_PREADV2, fd, uintptr(unsafe.Pointer(&v)), 1, uintptr(offset), uintptr(uint64(offset)>>32), unix.RWF_NOWAIT)
	return e == 0 && int(n) == len(b), e == unix.EAGAIN || e == 0 && int(n) < len(b)
}
