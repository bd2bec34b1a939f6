package password

import (
	"runtime"
	"sync"
	"time"
)

// idle is the time without a hash after which the Go scheduler gives its extra processors back.
// Each change of their number stops all goroutines for a moment, and waits for the end of a
// garbage collection.
const idle = 10 * time.Second

// processors counts the hashes that may be computed at once in this process, and gives the Go
// scheduler an extra processor for each. Without them a hash would keep a processor from all
// other goroutines for milliseconds, and the runtime would poll the network less often. With
// them the operating system shares the CPUs among the threads. The count belongs to the process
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
