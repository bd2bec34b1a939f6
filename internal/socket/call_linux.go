//go:build linux && !race

package socket

import (
	"syscall"
	"unsafe"
)

// read and write are read(2) and write(2) on a non-blocking socket. They use RawSyscall to bypass Go's scheduler. An
// ordinary system call wakes sysmon, which then polls every 20 µs for blocked calls. With small requests, that polling
// took an eighth of the CPU time.

func read(fd int, b []byte) (int, error)  { return call(syscall.SYS_READ, fd, b) }
func write(fd int, b []byte) (int, error) { return call(syscall.SYS_WRITE, fd, b) }

func call(number uintptr, fd int, b []byte) (int, error) {
	n, _, e := syscall.RawSyscall(number, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	if e != 0 {
		return -1, e
	}
	return int(n), nil
}
