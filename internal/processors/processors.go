// Package processors lends processors to Go's scheduler, for work that would occupy one for long. Without them, other
// goroutines would wait, and the runtime would poll the network less often. With them, the operating system shares the
// CPUs among the threads. Activity shows such work whether requests need the CPUs. Governor keeps it within the CPU limit
// of a container.
//
// Each change of GOMAXPROCS briefly stops all goroutines, and waits for a running garbage collection to end.
package processors

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
)

// count belongs to the process because GOMAXPROCS does. ReleaseMemory holds the lock until it ends, because the runtime
// cannot interrupt the release. A call that stops all goroutines meanwhile would keep them stopped for that long.
var count struct {
	sync.Mutex
	own     int  // GOMAXPROCS without the extra processors
	fixed   bool // own is not the default of the runtime
	claimed bool // see Claim
	extra   int
}

// Claim declares that no other code of the process sets GOMAXPROCS. Otherwise a value that differs from the default counts as set by
// that code, and stays after a loan. The runtime notices a resized container a second late, so that guess can be wrong.
func Claim() {
	count.Lock()
	defer count.Unlock()
	count.claimed = true
}

// Own returns GOMAXPROCS without the extra processors.
func Own() int {
	count.Lock()
	defer count.Unlock()
	if count.extra > 0 {
		return count.own
	}
	return runtime.GOMAXPROCS(0)
}

// Add raises GOMAXPROCS by n. Remove must follow.
func Add(n int) {
	count.Lock()
	defer count.Unlock()
	addLocked(n)
}

// Remove undoes Add.
func Remove(n int) {
	count.Lock()
	defer count.Unlock()
	removeLocked(n)
}

// fewCPUs is the most CPUs with which AddSpare adds a processor. Up to this number, the default of GOMAXPROCS
// does not depend on the limits of a control group, so a fixed value loses nothing.
const fewCPUs = 2

// AddSpare adds a processor on a machine with few CPUs, unless the variable GOMAXPROCS is set. The returned function undoes it.
//
// A goroutine that syncs the log keeps its processor only while another one is idle. Otherwise the scheduler passes the
// processor to another thread and back, for each sync.
func AddSpare() (remove func()) { return addSpare(runtime.NumCPU()) }

func addSpare(cpus int) (remove func()) {
	if cpus > fewCPUs || os.Getenv("GOMAXPROCS") != "" {
		return func() {}
	}
	Add(1)
	return func() { Remove(1) }
}

// ReleaseMemory collects the garbage and returns free memory to the system, on an extra processor. The release takes
// 0.15 s with a million keys. All other functions of this package wait for it.
func ReleaseMemory() { onExtra(debug.FreeOSMemory) }

// ReadMemStats is runtime.ReadMemStats, which stops all goroutines. It first waits for a running ReleaseMemory.
func ReadMemStats(stats *runtime.MemStats) {
	count.Lock()
	defer count.Unlock()
	runtime.ReadMemStats(stats)
}

func onExtra(work func()) {
	count.Lock()
	defer count.Unlock()
	addLocked(1)
	defer removeLocked(1)
	work()
}

func addLocked(n int) {
	if count.extra == 0 {
		count.own = runtime.GOMAXPROCS(0)
		count.fixed = os.Getenv("GOMAXPROCS") != "" || !count.claimed && restoreDefault() != count.own
	}
	count.extra += n
	runtime.GOMAXPROCS(count.own + count.extra)
}

func removeLocked(n int) {
	if count.extra -= n; count.extra > 0 || count.fixed {
		runtime.GOMAXPROCS(count.own + count.extra)
		return
	}
	restoreDefault()
}

// restoreDefault sets GOMAXPROCS to its default, and returns it. Unlike a fixed value, the default follows the limits of the process's
// control group, which may have changed during a loan.
func restoreDefault() int {
	runtime.SetDefaultGOMAXPROCS()
	return runtime.GOMAXPROCS(0)
}
