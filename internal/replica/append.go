package replica

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

// appends is the append stage, as the loop sees it.
type appends struct {
	running  int               // tasks handed to the append goroutine
	ahead    int               // running tasks that were running at the last proposal of this member, too
	changing int               // running tasks that commit a configuration change
	since    time.Duration     // when the oldest running task reached the head of the queue
	lastSync time.Duration     // the duration of the last sync
	parked   *raftpb.HardState // a commit index that waits for the next write
}

// slowSync is the sync duration above which the following writes go to the append goroutine, so that a slow
// disk does not block the loop.
const slowSync = 5 * time.Millisecond

// gather returns the append tasks to write, and whether they need a sync. A HardState that changes only the
// commit index is parked, because no caller waits for it. The next synced task writes that commit index or a
// newer one; upkeep has it written if no such task comes.
func (s *appends) gather(given []*raft.Append) (tasks []*raft.Append, sync bool) {
	for _, a := range given {
		if !a.MustSync {
			if a.HardState != nil {
				s.parked = a.HardState
			}
			if a.Answered() {
				tasks = append(tasks, a) // it writes nothing, but must keep its place in the order
			}
			continue
		}
		if a.HardState == nil {
			a.HardState = s.parked
		}
		s.parked = nil
		tasks, sync = append(tasks, a), true
	}
	return tasks, sync
}

// handOver records tasks that are passed to the append goroutine.
func (s *appends) handOver(tasks []*raft.Append, now time.Duration) {
	if s.running == 0 {
		s.since = now
	}
	s.running += len(tasks)
	s.changing += committingChanges(tasks)
}

// takeBack records tasks that the append goroutine has written. sync is the duration of their
// sync, 0 for none.
func (s *appends) takeBack(tasks []*raft.Append, sync, now time.Duration) {
	s.running -= len(tasks)
	s.changing -= committingChanges(tasks)
	s.since, s.ahead = now, max(s.ahead-len(tasks), 0)
	if sync > 0 {
		s.lastSync = sync
	}
}

func committingChanges(tasks []*raft.Append) (n int) {
	for _, a := range tasks {
		if a.CommitsChange {
			n++
		}
	}
	return n
}

// age returns how long the oldest task has been at the head of the queue, 0 without a task.
func (s *appends) age(now time.Duration) time.Duration {
	if s.running == 0 {
		return 0
	}
	return now - s.since
}

// leadsOthers reports whether this member is a leader with followers. Its loop must not write the log: if its disk stalls, it
// must send heartbeats, commit with the disks of the followers, and transfer its leadership. Learners count from the next tick.
func (r *Core) leadsOthers() bool {
	return len(r.progress) > 1 || !r.c.Node.IsSoleVoter() && r.c.Node.Status().IsLeader
}

// syncsInPlace reports whether the loop may wait for a sync.
func (r *Core) syncsInPlace() bool {
	return r.stages.InPlace() && r.appends.lastSync <= slowSync && !r.leadsOthers()
}

// appendInStage passes tasks to the append goroutine.
func (r *Core) appendInStage(tasks []*raft.Append) {
	r.appends.handOver(tasks, r.c.Now())
	r.stages.Append(tasks)
}

// appendInPlace writes and syncs tasks on the loop's own goroutine.
func (r *Core) appendInPlace(tasks []*raft.Append, sync bool) error {
	d, err := r.writeLog(tasks, sync)
	if err != nil {
		return err
	}
	if sync {
		r.appends.lastSync = d
	}
	for _, a := range tasks {
		if err := r.c.Node.Appended(a); err != nil {
			return err
		}
	}
	return nil
}

// WriteLog is the append stage. It writes tasks, syncs if one of them requires it, and reports
// to the inbox.
func (r *Core) WriteLog(tasks []*raft.Append) {
	sync := false
	for _, a := range tasks {
		sync = sync || a.MustSync
	}
	r.release()
	took, err := r.writeLog(tasks, sync)
	r.inbox.putAppended(tasks, took, err)
}

// writeLog writes tasks and returns the duration of the sync.
//
// After an error it writes nothing more. wal.Log stays usable after a disk-full error, so it would accept a
// new leader's entries although earlier ones are missing.
func (r *Core) writeLog(tasks []*raft.Append, sync bool) (took time.Duration, err error) {
	if r.appendFailed != nil {
		return 0, r.appendFailed
	}
	defer func() { r.appendFailed = err }()
	for _, a := range tasks {
		if !a.MustSync && a.Answered() {
			continue // gather has parked its HardState
		}
		if err := r.c.Log.Append(wal.Batch{Entries: a.Entries, HardState: a.HardState}); err != nil {
			return 0, fmt.Errorf("replica: write the log: %w", err)
		}
	}
	if !sync {
		return 0, nil
	}
	start := r.c.Now()
	if err := r.c.Log.Sync(); err != nil {
		return 0, fmt.Errorf("replica: sync the log: %w", err)
	}
	return r.c.Now() - start, nil
}

// writeParked writes a commit index that no other write has included, so that the member finds it
// after a restart. It is not synced, because no caller waits for it.
func (r *Core) writeParked() error {
	if r.appendFailed != nil {
		return r.appendFailed
	}
	hard := r.takeParked()
	if hard == nil {
		return nil
	}
	if err := r.c.Log.Append(wal.Batch{HardState: hard}); err != nil {
		return fmt.Errorf("replica: write the log: %w", err)
	}
	return nil
}

// takeParked removes and returns the parked HardState if the log has its commit index; otherwise it returns nil. The append
// stage must be idle.
func (r *Core) takeParked() *raftpb.HardState {
	hard := r.appends.parked
	if hard.GetCommit() > r.c.Log.Last().Index {
		return nil
	}
	r.appends.parked = nil
	return hard
}

// release deletes segments of the log that the store no longer needs. It belongs to the append
// stage.
func (r *Core) release() {
	index := r.releasable.Swap(0)
	if index == 0 || r.appendFailed != nil {
		return
	}
	if err := r.c.Log.Release(index); err != nil {
		r.c.Logger.Warn("cannot delete old log segments", zap.Error(err))
	}
}
