package ctl

import (
	"bytes"
	"os"
	"os/signal"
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
	others []int          // children that end spares, such as those of a shell that has become etcdctl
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

// spare makes end ignore the present orphans, which the command has detached on purpose. It is called before the command gets
// its first signal. It does nothing if a signal to the process group has already ended the command.
func (o *orphans) spare(command int) {
	if detached := children(); o.exited != nil && isRunning(command) {
		o.others = detached
	}
}

// end sends SIGTERM to each orphan, passes further signals on to them, and blocks until all have ended. It spares
// daemons, which have neither the session of this process nor that of the command.
func (o *orphans) end(command int, signals <-chan os.Signal) {
	told := map[int]bool{}
	session, _ := unix.Getsid(0) // it cannot fail for the caller
	for o.exited != nil {
		running := slices.DeleteFunc(children(), func(pid int) bool {
			its, _ := unix.Getsid(pid) // a child exists until it is reaped
			return its != session && its != command || slices.Contains(o.others, pid)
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
	entries, _ := os.ReadDir("/proc") // without /proc there are none
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if _, parent := readStat(pid); parent == self {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// isRunning reports whether a process exists and is no zombie.
func isRunning(pid int) bool {
	state, _ := readStat(pid)
	return state != "" && state != "Z" && state != "X"
}

// readStat returns the state of a process and the ID of its parent. Both are empty if the process does not exist.
func readStat(pid int) (state, parent string) {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// Both follow the name, which is in parentheses and may contain any character.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 2 {
		return "", ""
	}
	return string(fields[0]), string(fields[1])
}
