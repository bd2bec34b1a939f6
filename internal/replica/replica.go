package replica

import (
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
)

// Replica is a Core with the goroutines that drive it. New starts them. Close stops them and
// waits for their end.
type Replica struct {
	core    *Core
	appends *queue[*raft.Append]
	applies *queue[*raft.Apply]
	stages  sync.WaitGroup

	// turning is locked during a turn of the Core: by the goroutine of the loop, or by one that
	// has brought a message while the loop slept. A turn that panics never unlocks it, so that
	// no goroutine continues from an unfinished turn.
	turning struct {
		sync.Mutex
		ended  bool  // the loop has ended
		failed error // the error of a turn; no other turn follows
	}

	stop chan struct{}
	once sync.Once     // closes stop
	done chan struct{} // everything has ended
	err  error         // why it ended by itself; set before done is closed
}

// New starts a Replica. The Replica takes ownership of c.Node and c.Log.
func New(c Config) *Replica {
	r := &Replica{
		appends: newQueue[*raft.Append](),
		applies: newQueue[*raft.Apply](),
		stop:    make(chan struct{}),
		done:    make(chan struct{}),
	}
	r.core = NewCore(c, (*goroutines)(r))
	r.stages.Go(r.routineAppend)
	r.stages.Go(r.routineApply)
	go r.routineLoop()
	return r
}

// Propose calls Core.Propose.
func (r *Replica) Propose(id uint64, data []byte, c Caller) error {
	return r.core.Propose(id, data, c)
}

// ProposeInTerm calls Core.ProposeInTerm.
func (r *Replica) ProposeInTerm(term, id uint64, data []byte, c Caller) error {
	return r.core.ProposeInTerm(term, id, data, c)
}

// ProposeChange calls Core.ProposeChange.
func (r *Replica) ProposeChange(id uint64, data []byte, allowed func() error, c Caller) error {
	return r.core.ProposeChange(id, data, allowed, c)
}

// TransferToBest calls Core.TransferToBest.
func (r *Replica) TransferToBest() { r.core.TransferToBest() }

// Read calls Core.Read.
func (r *Replica) Read(c Caller) error { return r.core.Read(c) }

// Confirm calls Core.Confirm.
func (r *Replica) Confirm(c Caller) error { return r.core.Confirm(c) }

// Deliver processes a message from another member, as Core.Receive does. If the loop sleeps, the calling
// goroutine runs the turn itself, including a write to the log and its sync. That goroutine would otherwise
// be idle, and a handoff to another goroutine adds noticeably to the latency of a write. Later input is left
// to the loop, because under load there is always more, and the caller must read the next message.
func (r *Replica) Deliver(m *raftpb.Message) error {
	if err := r.core.Receive(m); err != nil {
		return err
	}
	if !r.turning.TryLock() {
		r.core.Kick()
		return nil
	}
	more := false
	if !r.turning.ended && r.turning.failed == nil {
		more, r.turning.failed = r.turnElsewhere()
	}
	failed := r.turning.failed != nil
	r.turning.Unlock()
	if more || failed {
		r.core.inbox.kick() // the loop goes on, or ends
	}
	return nil
}

// turnElsewhere runs a turn on a goroutine that does not belong to the Replica. The owner of
// that goroutine may recover panics, as net/http does for its handlers. An unfinished turn
// cannot be undone. So the panic is raised again on a new goroutine, where it ends the process.
func (r *Replica) turnElsewhere() (more bool, err error) {
	whole := false
	defer func() {
		if whole {
			return
		}
		why := fmt.Sprintf("replica: a turn has panicked: %v\n\n%s", recover(), debug.Stack())
		go panic(why)
		select {} // the process ends
	}()
	more, err = r.core.turnOnce()
	whole = true
	return more, err
}

// ReportUnreachable calls Core.ReportUnreachable.
func (r *Replica) ReportUnreachable(id uint64) { r.core.ReportUnreachable(id) }

// ReportSnapshot calls Core.ReportSnapshot.
func (r *Replica) ReportSnapshot(id uint64, ok bool) { r.core.ReportSnapshot(id, ok) }

// ReportRemoved calls Core.ReportRemoved.
func (r *Replica) ReportRemoved(by uint64) { r.core.ReportRemoved(by) }

// Transfer calls Core.Transfer.
func (r *Replica) Transfer(to uint64) { r.core.Transfer(to) }

// CanReadLocally calls Core.CanReadLocally.
func (r *Replica) CanReadLocally() bool { return r.core.CanReadLocally() }

// Kick calls Core.Kick.
func (r *Replica) Kick() { r.core.Kick() }

// ResumeSweep calls Core.ResumeSweep.
func (r *Replica) ResumeSweep() { r.core.ResumeSweep() }

// Tick calls Core.Tick.
func (r *Replica) Tick() { r.core.Tick() }

// Proposals calls Core.Proposals.
func (r *Replica) Proposals() (pending int, failed uint64) { return r.core.Proposals() }

// Status calls Core.Status.
func (r *Replica) Status() Status { return r.core.Status() }

// Ticks calls Core.Ticks.
func (r *Replica) Ticks() int64 { return r.core.Ticks() }

// Stalled calls Core.Stalled.
func (r *Replica) Stalled() bool { return r.core.Stalled() }

// StageStalled calls Core.StageStalled.
func (r *Replica) StageStalled() bool { return r.core.StageStalled() }

// Blocked calls Core.Blocked.
func (r *Replica) Blocked() bool { return r.core.Blocked() }

// LongPause returns Config.LongPause.
func (r *Replica) LongPause() time.Duration { return r.core.c.LongPause }

// Serving calls Core.Serving.
func (r *Replica) Serving() <-chan struct{} { return r.core.Serving() }

// Replayed calls Core.Replayed.
func (r *Replica) Replayed() <-chan struct{} { return r.core.Replayed() }

// Done is closed when the Replica has ended, by Close or by itself.
func (r *Replica) Done() <-chan struct{} { return r.done }

// Err returns the reason why a Replica ended by itself, once Done is closed. If Close ended it,
// Err returns the error of Core.Finish, if any.
func (r *Replica) Err() error {
	select {
	case <-r.done:
		return r.err
	default:
		return nil
	}
}

// Close stops the Replica, answers waiting requests with errs.Stopped, and closes the log. The
// state keeps the applied entries. Close returns the error that has ended the Replica earlier, or
// else that of Core.Finish.
func (r *Replica) Close() error {
	r.once.Do(func() { close(r.stop) })
	<-r.done
	return r.err
}

// routineLoop turns the Core whenever its inbox has something, until it is stopped or fails.
func (r *Replica) routineLoop() {
	defer close(r.done)
	err := r.loop()
	r.turning.Lock()
	r.turning.ended = true
	r.turning.Unlock()
	r.appends.close()
	r.applies.close()
	r.stages.Wait()
	if ferr := r.core.Finish(err != nil); err == nil {
		err = ferr
	}
	r.err = err
}

func (r *Replica) loop() error {
	for {
		more, err := r.turn()
		if err != nil {
			return err
		}
		if more {
			r.core.inbox.kick()
		}
		select {
		case <-r.core.inbox.wake:
		case <-r.stop:
			return nil
		}
	}
}

func (r *Replica) turn() (more bool, err error) {
	r.turning.Lock()
	if err = r.turning.failed; err == nil {
		more, err = r.core.turnOnce()
		r.turning.failed = err
	}
	r.turning.Unlock() // not deferred: see turning
	return more, err
}

// routineAppend writes the tasks that the loop has handed over, all waiting ones at once.
func (r *Replica) routineAppend() {
	for tasks := r.appends.take(); len(tasks) > 0; tasks = r.appends.take() {
		r.core.WriteLog(tasks)
	}
}

// routineApply applies the tasks that the loop has handed over.
func (r *Replica) routineApply() {
	for tasks := r.applies.take(); len(tasks) > 0; tasks = r.applies.take() {
		r.core.ApplyEntries(tasks...)
	}
}

// goroutines implements Stages for the Core of a Replica.
type goroutines Replica

// InPlace implements Stages.
func (g *goroutines) InPlace() bool { return true }

// Append implements Stages.
func (g *goroutines) Append(tasks []*raft.Append) { g.appends.put(tasks...) }

// Apply implements Stages.
func (g *goroutines) Apply(task *raft.Apply) { g.applies.put(task) }

// Prepare implements Stages.
func (g *goroutines) Prepare() { g.stages.Go(g.core.PrepareLog) }

// Checkpoint implements Stages.
func (g *goroutines) Checkpoint() { g.stages.Go(g.core.MakeCheckpoint) }

// Install implements Stages.
func (g *goroutines) Install(task *raft.Append) {
	g.stages.Go(func() { g.core.InstallSnapshot(task) })
}

// queue has the tasks for the goroutine of a stage. Adding a task never blocks: the Core limits
// the bytes that it hands over.
type queue[T any] struct {
	mu struct {
		sync.Mutex
		tasks  []T
		closed bool
	}
	wake *sync.Cond
}

func newQueue[T any]() *queue[T] {
	q := &queue[T]{}
	q.wake = sync.NewCond(&q.mu)
	return q
}

func (q *queue[T]) put(tasks ...T) {
	q.mu.Lock()
	q.mu.tasks = append(q.mu.tasks, tasks...)
	q.mu.Unlock()
	q.wake.Signal()
}

// take blocks until there are tasks and returns all of them. It returns none when the queue is
// closed and empty.
func (q *queue[T]) take() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.mu.tasks) == 0 && !q.mu.closed {
		q.wake.Wait()
	}
	tasks := q.mu.tasks
	q.mu.tasks = nil
	return tasks
}

func (q *queue[T]) close() {
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	q.wake.Signal()
}
