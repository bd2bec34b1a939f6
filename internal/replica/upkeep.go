package replica

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

// Limits of the work that waits for the state and the disk.
const (
	// unflushedEntries and unflushedBytes are how far the store on disk may be behind the applied entries
	// before it is flushed. They limit the replay at start.
	unflushedEntries = 50_000
	unflushedBytes   = 16 << 20
	// maxLogBytes limits the unapplied entries in memory: above it new proposals stay in the inbox. It is four
	// batches (maxBatchBytes) below the limit at which raft drops proposals.
	maxLogBytes = 48 << 20
	// prepareRetryTicks is the pause after a segment could not be prepared, so that a full disk
	// is not filled again ten times a second.
	prepareRetryTicks = 300
)

// upkeep runs at each tick: it shortens the log, flushes the store and ends the member after
// its removal.
func (r *Core) upkeep() error {
	status := r.c.Node.Status()
	applied := status.Applied
	r.progress = r.c.Node.Progress()
	if err := r.leave(status.Removed || r.refusedByOthers()); err != nil {
		return err
	}
	r.checkStages(status.IsLeader)
	r.checkCommit(status)
	if r.install.running {
		return nil // the state is being replaced
	}
	r.trim()
	r.upkeepCopy(status.IsLeader)
	durable := r.c.State.Durable()
	if err := r.upkeepFlush(applied, durable); err != nil {
		return fmt.Errorf("replica: flush: %w", err)
	}
	if r.c.Retained != nil {
		// The state may have entries that are durable but not published yet.
		durable = min(durable, applied, r.c.Retained())
	}
	releasable := r.c.Node.Releasable(durable)
	r.releasable.Store(releasable)
	if r.appends.running == 0 {
		var hard *raftpb.HardState
		if r.leadsOthers() {
			hard = r.takeParked()
		} else if err := r.writeParked(); err != nil {
			return err
		}
		if hard != nil || r.c.Log.NeedsRelease(releasable) {
			r.appendInStage([]*raft.Append{{HardState: hard}}) // the stage releases segments before any task, even an empty one
		}
	}
	if r.prepareFailed.Swap(false) {
		r.prepareAt = r.now + prepareRetryTicks
	}
	if r.now >= r.prepareAt && r.c.Log.NeedsPrepare() {
		r.stages.Prepare()
	}
	return nil
}

// upkeepFlush starts a flush if the store on disk is too far behind. While the apply stage runs, the flush is left to it.
func (r *Core) upkeepFlush(applied, durable uint64) error {
	behind := applied > max(durable, r.flushedEntry)+unflushedEntries || (applied > durable && r.unflushed > unflushedBytes)
	if behind {
		r.unflushed, r.flushedEntry = 0, applied
		r.flushDue.Store(true)
	}
	if r.applying > 0 || r.c.State.Busy() || !r.flushDue.Swap(false) { // the flush of a busy store would block the loop
		return nil
	}
	return r.c.State.Flush()
}

// PrepareLog creates the next segment of the log. It may run at the same time as everything
// else.
func (r *Core) PrepareLog() {
	if err := r.c.Log.Prepare(); err != nil {
		r.prepareFailed.Store(true)
		if errors.Is(err, wal.ErrLittleSpace) {
			return // package space reports that
		}
		r.c.Logger.Warn("cannot prepare the next log segment", zap.Error(err))
	}
}
