// Package disk delays, holds or fails the syncs of a child process. The program needs no change, and the test needs no
// privilege: a seccomp filter passes each fsync(2) and fdatasync(2) to the test, which decides when it may go on.
//
// Writes are not affected. Reads are affected only on request; see Disk.Reads.
package disk

import (
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Rule is the behaviour of a disk. The zero Rule is a healthy disk.
type Rule struct {
	Hang  bool          // a sync waits until the rule is replaced
	Delay time.Duration // a sync waits so long
	Fail  syscall.Errno // if not 0, a sync returns this error
	// Reads makes the rule apply to reads instead of syncs, as if the page cache were empty. Reads that must not wait
	// (RWF_NOWAIT) fail with EAGAIN. It needs Disk.Reads.
	Reads bool
	// Only, if set, reports whether the rule applies to the file with this path.
	Only func(path string) bool
}

// Disk applies a rule to the processes that it has started. The zero Disk is ready for use. Its methods may be called
// concurrently.
type Disk struct {
	// Reads makes the filter pass positioned reads to the test, too, which slows them down. Set it before Start.
	Reads bool

	mu struct {
		sync.Mutex
		rule     Rule
		replaced chan struct{} // closed when rule is replaced; nil for the zero Disk
		affected int
	}
}

// Set replaces the rule. Waiting calls are then treated by the new rule.
func (d *Disk) Set(rule Rule) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.replaced != nil {
		close(d.mu.replaced)
	}
	d.mu.rule, d.mu.replaced = rule, make(chan struct{})
}

// Affected returns how often a call was held, delayed or failed so far.
func (d *Disk) Affected() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.affected
}

// Check returns an error if the kernel or a sandbox does not allow the filter.
func Check() error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // as in Start
		l, err := intercept(false)
		if err == nil {
			l.close()
		}
		result <- err
	}()
	return <-result
}

// Start starts cmd. The caller must call wait instead of cmd.Wait.
//
// Start and Check end a thread of this process. So other children with SysProcAttr.Pdeathsig must be started by a goroutine
// that keeps its thread locked.
func (d *Disk) Start(cmd *exec.Cmd) (wait func() error, err error) {
	started, ended := make(chan error, 1), make(chan error, 1)
	go func() {
		// The child inherits the filter from this thread. The thread stays locked, so it ends with the goroutine.
		// It must outlive the child, because its end sends the signal of SysProcAttr.Pdeathsig.
		runtime.LockOSThread()
		l, err := intercept(d.Reads)
		if err != nil {
			started <- err
			return
		}
		exited := make(chan struct{})
		var serving sync.WaitGroup
		serving.Go(func() {
			for call, ok := l.next(); ok; call, ok = l.next() {
				serving.Go(func() { l.answer(call, d.treat(call, exited)) })
			}
		})
		err = cmd.Start()
		if started <- err; err == nil {
			err = cmd.Wait()
		}
		close(exited)
		l.close()
		serving.Wait()
		ended <- err
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return func() error { return <-ended }, nil
}

// treat waits as the rule demands, and returns the error for a call, or 0 if the kernel is to run it.
func (d *Disk) treat(call fileCall, exited <-chan struct{}) syscall.Errno {
	for {
		rule, replaced := d.ruleFor(call)
		if rule.Reads && call.mustNotWait() {
			return syscall.EAGAIN
		}
		var over <-chan time.Time
		if !rule.Hang {
			over = time.After(rule.Delay)
		}
		select {
		case <-replaced:
		case <-over:
			return rule.Fail
		case <-exited:
			return 0
		}
	}
}

// ruleFor returns the rule for a call, and a channel that is closed when Set is called next.
func (d *Disk) ruleFor(call fileCall) (Rule, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	rule := d.mu.rule
	healthy := !rule.Hang && rule.Delay == 0 && rule.Fail == 0
	if healthy || rule.Reads != call.reads() || rule.Only != nil && !rule.Only(call.path()) {
		return Rule{}, nil
	}
	d.mu.affected++
	return rule, d.mu.replaced
}
