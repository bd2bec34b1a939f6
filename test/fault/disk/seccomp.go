package disk

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// listener receives the calls that a filter has stopped; see seccomp_unotify(2).
type listener struct {
	file *os.File
	conn syscall.RawConn
}

// fileCall is the kernel's struct seccomp_notif.
type fileCall struct {
	id     uint64
	thread uint32
	_      uint32 // flags
	number uint32
	_      [12]byte // the architecture and the instruction pointer
	args   [6]uint64
}

// verdict is the kernel's struct seccomp_notif_resp.
type verdict struct {
	id    uint64
	_     int64 // the result
	errno int32 // negated
	flags uint32
}

// intercept installs a filter for the syncs, and optionally the reads, of the calling thread and of its later children. It cannot be removed.
func intercept(reads bool) (*listener, error) {
	numbers := []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC}
	if reads {
		numbers = append(numbers, unix.SYS_PREAD64, unix.SYS_PREADV2)
	}
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the number of the call
	for i, number := range numbers {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jt: uint8(len(numbers) - i)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, os.NewSyscallError("prctl", err)
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, os.NewSyscallError("seccomp", errno)
	}
	err := unix.SetNonblock(int(fd), true) // so that close ends next
	l := &listener{file: os.NewFile(fd, "seccomp")}
	if err == nil {
		l.conn, err = l.file.SyscallConn()
	}
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

// next waits for a call. It returns false after close.
func (l *listener) next() (call fileCall, ok bool) {
	err := l.conn.Read(func(fd uintptr) bool {
		// Without a pending call the ioctl would block. It fails if a signal has interrupted the call meanwhile.
		for pending(fd) {
			call = fileCall{}
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno == 0 {
				return true
			}
		}
		return false
	})
	return call, err == nil
}

// pending reports whether a listener has a call to receive.
func pending(fd uintptr) bool {
	polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(polled, 0); err != unix.EINTR {
			return polled[0].Revents&unix.POLLIN != 0
		}
	}
}

// answer fails a call with errno, or lets the kernel run it if errno is 0. It does nothing if a signal has interrupted
// the call. The kernel then restarts the call, unless the process has ended.
func (l *listener) answer(call fileCall, errno syscall.Errno) {
	v := verdict{id: call.id, errno: -int32(errno)}
	if errno == 0 {
		v.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	}
	_ = l.conn.Control(func(fd uintptr) { // fails only after close
		for failure := unix.EINTR; failure == unix.EINTR; {
			_, _, failure = unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&v)))
		}
	})
}

func (l *listener) close() { _ = l.file.Close() } // nothing was written

func (c fileCall) reads() bool { return c.number == unix.SYS_PREAD64 || c.number == unix.SYS_PREADV2 }

func (c fileCall) mustNotWait() bool {
	return c.number == unix.SYS_PREADV2 && c.args[5]&unix.RWF_NOWAIT != 0
}

// path returns the path of the file of the call, or "" if the process has ended.
func (c fileCall) path() string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", c.thread, c.args[0]))
	return path
}
