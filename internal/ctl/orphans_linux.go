package ctl

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// orphanPoll is the time between two searches for orphans.
const orphanPoll = 50 * time.Millisecond

// orphans are the processes that the command of a lock leaves behind when a signal kills it. They still need the lock.
// A process group would find them, too, but would take the command away from its terminal, and from signals to the group of etcdctl.
type orphans struct {
	adopted bool
	others  []int // the children that this process had before, which includes those of a shell that has become etcdctl
}

// adopt makes this process the parent of later orphans. It is called before the command gets a signal. Daemons that the command
// has started earlier are not affected.
func (o *orphans) adopt() {
	if !o.adopted {
		o.others = children()
		o.adopted = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil
	}
}

// end sends SIGTERM to each orphan, passes further signals on to them, and blocks until all have ended.
func (o *orphans) end(signals <-chan os.Signal) {
	told := map[int]bool{}
	for o.adopted {
		running := slices.DeleteFunc(children(), func(pid int) bool { return slices.Contains(o.others, pid) })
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
			switch reaped, _ := unix.Wait4(pid, nil, unix.WNOHANG, nil); {
			case reaped == pid:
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

// children returns the IDs of the children of this process. Without /proc there are none.
func children() (pids []int) {
	self := strconv.Itoa(os.Getpid())
	if seen, _ := os.Readlink("/proc/self"); seen != self { // /proc may have the IDs of another namespace
		return nil
	}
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
