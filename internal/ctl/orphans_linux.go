package ctl

import (
	"bytes"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// orphanPoll is the time between two searches for orphans.
const orphanPoll = 50 * time.Millisecond

// orphans are the processes that the command of a lock leaves behind. If a signal ends the command, they still need the lock.
// A process group would find them, too, but would take the command away from its terminal, and from signals to the group of etcdctl.
type orphans struct {
	exited chan os.Signal // gets SIGCHLD; nil if orphans cannot be found
	others []int          // earlier children, such as those of a shell that has become etcdctl
}

// adoptOrphans makes this process the parent of the orphans of later commands. The caller must call reap for each signal
// on exited, and then close.
func adoptOrphans() *orphans {
	self, _ := os.Readlink("/proc/self") // /proc may be missing, or have the IDs of another namespace
	if self != strconv.Itoa(os.Getpid()) || unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != nil {
		return &orphans{}
	}
	o := &orphans{exited: make(chan os.Signal, 1), others: children()}
	signal.Notify(o.exited, syscall.SIGCHLD)
	return o
}

func (o *orphans) close() {
	signal.Stop(o.exited)
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) // after an error there was nothing to undo
}

// reap removes the orphans that have ended, as init would. It leaves the command to its Wait.
func (o *orphans) reap(command int) {
	for _, pid := range children() {
		if pid != command {
			reaped(pid)
		}
	}
}

// end sends SIGTERM to each orphan, passes further signals on to them, and blocks until all have ended. It spares
// daemons, which have a session of their own.
func (o *orphans) end(signals <-chan os.Signal) {
	told := map[int]bool{}
	session, _ := unix.Getsid(0) // it cannot fail for the caller
	for o.exited != nil {
		running := slices.DeleteFunc(children(), func(pid int) bool {
			its, _ := unix.Getsid(pid) // a child exists until it is reaped
			return its != session || slices.Contains(o.others, pid)
		})
		if len(running) == 0 {
			return
		}
		further := syscall.Signal(0) // is not delivered
		select {
		case got := <-signals:
			further, _ = got.(syscall.Signal)
		case <-time.After(orphanPoll):
		}
		for _, pid := range running {
			// The ID of a child is not reused until it is reaped, so no signal can reach another process.
			switch {
			case reaped(pid):
				delete(told, pid)
			case told[pid]:
				_ = unix.Kill(pid, further)
			default:
				told[pid] = true
				_ = unix.Kill(pid, unix.SIGTERM) // after an error, the lock is held until the process ends by itself
			}
		}
	}
}

// reaped reports whether a child has ended, and removes it in that case.
func reaped(pid int) bool {
	got, _ := unix.Wait4(pid, nil, unix.WNOHANG, nil)
	return got == pid
}

// children returns the IDs of the children of this process.
func children() (pids []int) {
	self := strconv.Itoa(os.Getpid())
	paths, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, path := range paths {
		stat, _ := os.ReadFile(path) // the process may have ended
		// The state and the parent follow the name, which is in parentheses and may contain any character.
		if fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(fields) > 1 && string(fields[1]) == self {
			if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}
