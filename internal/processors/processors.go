package password

import (
	"runtime"
	"sync"
	"time"
)

// idle is the interval at which lendProcessors checks for activity. It removes the extra processors
// after a whole interval without hashing. The interval is long because each change of GOMAXPROCS
// briefly stops all goroutines, and waits for a running garbage collection to end.
const idle = 10 * time.Second

// processors counts the hashes that may be computed at once in this process, and gives the Go
// scheduler an extra processor for each. Without the extra processors, a hash would occupy one that
// other goroutines need for milliseconds, and the runtime would poll the network less often. With
// them, the operating system shares the CPUs among the threads. The count belongs to the process
// because GOMAXPROCS does.
var processors struct {
	sync.Mutex
	own   int // GOMAXPROCS without the extra processors
	extra int
}

// ownProcessors returns GOMAXPROCS without the extra processors.
func ownProcessors() int {
	p := &processors
	p.Lock()
	defer p.Unlock()
	if p.extra > 0 {
		return p.own
	}
	return runtime.GOMAXPROCS(0)
}

// addProcessors raises GOMAXPROCS by n. removeProcessors must follow.
func addProcessors(n int) {
	p := &processors
	p.Lock()
	defer p.Unlock()
	if p.extra == 0 {
		p.own = runtime.GOMAXPROCS(0)
	}
	p.extra += n
	runtime.GOMAXPROCS(p.own + p.extra)
}

// removeProcessors undoes addProcessors.
func removeProcessors(n int) {
	p := &processors
	p.Lock()
	defer p.Unlock()
	if p.extra -= n; p.extra > 0 {
		runtime.GOMAXPROCS(p.own + p.extra)
		return
	}
	// The default follows the limits of the process's control group. A fixed value does not.
	if runtime.SetDefaultGOMAXPROCS(); runtime.GOMAXPROCS(0) != p.own {
		runtime.GOMAXPROCS(p.own)
	}
}
