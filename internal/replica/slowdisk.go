package replica

import (
	"sync/atomic"

	"go.uber.org/zap"
)

// slowDisk has the ticks by which a member notices that its log or its state waits too long for a disk.
type slowDisk struct {
	// The last ticks at which each stage has finished a task, or had none.
	appendMoved, applyMoved int64
	// The last transfers of the leadership because of each stage. A new leader counts its election for the apply stage.
	leftForAppend, leftForApply int64

	stalled atomic.Bool // see Core.Stalled
}

// Stalled reports whether the loop or one of its stages has made no progress for RequestTicks. The member may know its leader,
// but its state falls behind as if it had none. The only voter of a cluster is never stalled, because no other member can go on.
func (r *Core) Stalled() bool { return r.slowDisk.stalled.Load() && !r.alone.Load() }

// checkStages is called at each tick. leads means that this member is the leader.
func (r *Core) checkStages(leads bool) {
	d := &r.slowDisk
	if r.appends.running == 0 {
		d.appendMoved = r.now
	}
	if r.applying == 0 {
		d.applyMoved = r.now
	}
	d.stalled.Store(r.now-min(d.appendMoved, d.applyMoved) > r.c.RequestTicks)
	if !leads {
		d.leftForApply = r.now
	} else if r.c.SlowAppend > 0 {
		r.leaveIfSlow()
	}
}

// leaveIfSlow transfers the leadership if the log or the state waits too long for its disk.
//
// The state may have a disk of its own. A leader that applies nothing still sends heartbeats, so no election replaces it. But it ends
// no lease, and drops the proposals of all members once too many entries are unapplied. A large request may take seconds on
// every member, so the limit for the state is the timeout of a request. Writes wait during a transfer, so a failed one is
// repeated only after that time.
func (r *Core) leaveIfSlow() {
	d := &r.slowDisk
	switch took := r.appends.age(r.c.Now()); {
	case took > r.c.SlowAppend && r.now >= d.leftForAppend+r.c.RetryTicks && r.c.Node.TransferToBest():
		d.leftForAppend = r.now
		r.c.Logger.Warn("slow disk: transferring leadership", zap.Duration("append-takes", took))
	case r.now-max(d.applyMoved, d.leftForApply) > r.c.RequestTicks && r.c.Node.TransferToBest():
		d.leftForApply = r.now
		r.c.Logger.Warn("slow apply: transferring leadership", zap.Int64("unapplied-entries", r.gap.Load()))
	}
}
