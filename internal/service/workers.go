package service

import (
	"runtime"
	"sync"

	"etcd.alt/api/errs"
	"etcd.alt/internal/rpc"
)

// maxWaitingCalls limits the calls that wait for a worker.
const maxWaitingCalls = 100_000

// workers is a bounded pool of goroutines for work that may wait for the disk. The queue is a
// slice, not a channel, so that the goroutine of a connection never blocks on it.
type workers struct {
	mu struct {
		sync.Mutex
		jobs   []job
		others int // the sum of len(job.others)
		closed bool
	}
	wake sync.Cond
	wg   sync.WaitGroup
}

// job is a call and the function that answers it.
type job struct {
	call   *rpc.Call
	run    func()
	others []*rpc.Call // further calls that run answers; it must flush them
}

// fail answers all calls of a job that will not run.
func (j job) fail(err error) {
	for _, c := range append([]*rpc.Call{j.call}, j.others...) {
		fail(c, err)
		c.Flush()
	}
}

func (w *workers) start() {
	w.wake.L = &w.mu.Mutex
	for range max(4, 2*runtime.GOMAXPROCS(0)) {
		w.wg.Go(w.routineWork)
	}
}

// do queues run, which must answer c, for a worker. The call must have been kept. If the queue is
// full, or the workers have stopped, do answers c with an error and returns false.
func (w *workers) do(c *rpc.Call, run func()) bool { return w.doJob(job{call: c, run: run}) }

// doJob is like do, for a job that may have several calls.
func (w *workers) doJob(j job) bool {
	w.mu.Lock()
	switch {
	case w.mu.closed:
		w.mu.Unlock()
		j.fail(errs.Stopped)
		return false
	case len(w.mu.jobs)+w.mu.others >= maxWaitingCalls:
		w.mu.Unlock()
		j.fail(errs.TooManyRequests)
		return false
	}
	w.mu.jobs = append(w.mu.jobs, j)
	w.mu.others += len(j.others)
	w.mu.Unlock()
	w.wake.Signal()
	return true
}

// enqueue is like do, but ignores the queue limit and never answers c. It is for callers that
// must not block or answer c, and for calls that return to the queue. After the workers have
// stopped it does nothing: the server then ends the call.
func (w *workers) enqueue(c *rpc.Call, run func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.mu.closed {
		w.mu.jobs = append(w.mu.jobs, job{call: c, run: run})
		w.wake.Signal()
	}
}

func (w *workers) routineWork() {
	for {
		w.mu.Lock()
		for len(w.mu.jobs) == 0 && !w.mu.closed {
			w.wake.Wait()
		}
		if w.mu.closed {
			w.mu.Unlock()
			return
		}
		j := w.mu.jobs[0]
		w.mu.jobs[0] = job{}
		w.mu.jobs = w.mu.jobs[1:]
		w.mu.others -= len(j.others)
		w.mu.Unlock()
		j.run()
		j.call.Flush()
	}
}

// stop stops the workers after their current jobs, and fails the waiting ones.
func (w *workers) stop() {
	w.mu.Lock()
	w.mu.closed = true
	left := w.mu.jobs
	w.mu.jobs, w.mu.others = nil, 0
	w.mu.Unlock()
	w.wake.Broadcast()
	w.wg.Wait()
	for _, j := range left {
		j.fail(errs.Stopped)
	}
}
