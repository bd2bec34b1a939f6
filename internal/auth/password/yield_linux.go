package password

import (
	"syscall"
	"time"

	"etcd.alt/internal/processors"
)

// share divides the number of processors to give the default of Options.Parallel.
const share = 1

const (
	// A yield that takes longer than crowded shows that another thread has run. Otherwise it
	// takes less than a microsecond.
	crowded = 20 * time.Microsecond
	// rest is the pause of a hash after another thread has run. A longer one slows down concurrent
	// logins on an otherwise idle machine.
	rest = 150 * time.Microsecond
	// mostAway limits the time that a hash leaves to other threads, as a multiple of its own
	// running time. So a hash gets a quarter of a busy CPU.
	mostAway = 3
	// quietSpan is the time between two yields while there are no requests. Yields keep the monitor of Go's
	// scheduler awake, which takes CPU time from the hashes.
	quietSpan = 2 * time.Millisecond
)

// yields is the state that yield keeps between the rounds of one hash.
type yields struct {
	next time.Time // the hash keeps the CPU until then
	last time.Time // of the last yield
}

// yield lets other threads that wait for this CPU run first, and sleeps briefly if one of them ran.
// So reads and writes do not wait behind each round of a hash. Without recent requests it does not
// sleep: in an idle runtime a sleep takes at least a millisecond, and the other thread is often
// computing a hash, too.
//
// sched_yield is called through Syscall, which notifies the Go runtime: a stop-the-world pause
// must not wait for a thread that has yielded.
//
// The threads of other programs run for milliseconds each. If the hash yielded after each of its
// rounds of 50 microseconds, a login that competes with them would take seconds.
//
// Lowering the thread's priority would also let others run first, but could stall the whole member:
// on a busy machine a thread of the lowest priority does not run for up to a second.
func (y *yields) yield(requests *processors.Activity) {
	began := time.Now()
	if began.Before(y.next) {
		return
	}
	busy := requests.Recent(began)
	if !busy && began.Sub(y.last) < quietSpan {
		return
	}
	y.last = began
	_, _, _ = syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0)
	if time.Since(began) > crowded {
		if busy {
			time.Sleep(rest)
		}
		now := time.Now()
		y.next = now.Add(now.Sub(began) / mostAway)
	}
}
