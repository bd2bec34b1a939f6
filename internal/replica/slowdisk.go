package replica

import "go.uber.org/zap"

// slowDisk has the ticks by which a member notices that its log or its state waits too long for a disk.
type slowDisk struct {
	// The last ticks at which each stage has finished a task, or had none. The install of a snapshot counts as an append.
	appendMoved, applyMoved int64
	applyFree               int64  // the last tick at which an apply task did not wait for the disk
	read                    uint64 // the result of Config.RunningRead at the last tick with an apply task
	// The last transfers of the leadership because of each stage. A new leader counts its election for the apply stage.
	leftForAppend, leftForApply int64
}

// longApply is how many timeouts of a request an apply task may take without waiting for the disk. Such a task most likely
// has a very large request, which takes as long on all other members.
const longApply = 10

// Stalled reports whether the loop or one of its stages has waited for the disk for RequestTicks. The member may know its leader,
// but its state falls behind as if it had none. It is false for the only voter of a cluster, because no other member can go on.
func (r *Core) Stalled() bool { return r.Blocked() || r.stalled.Load() && !r.soleVoter.Load() }

// StageStalled reports whether the append or the apply stage has waited for the disk for RequestTicks, or has exceeded longApply.
// Unlike Stalled, it also applies to the only voter.
func (r *Core) StageStalled() bool { return r.stalled.Load() }

// Blocked reports whether the member is stalled because the loop itself waits. The leader in its status may then be outdated.
func (r *Core) Blocked() bool { return r.blocked.Load() && !r.soleVoter.Load() }

// checkStages is called at each tick. leads means that this member is the leader.
func (r *Core) checkStages(leads bool) {
	d, limit := &r.slowDisk, r.c.RequestTicks
	if r.appends.running == 0 && !r.install.running {
		d.appendMoved = r.now
	}
	if r.applying == 0 {
		d.applyMoved = r.now
	} else if !r.readHangs() && !r.c.State.Busy() {
		d.applyFree = r.now
	}
	applyStalled := r.now-max(d.applyMoved, d.applyFree) > limit || r.now-d.applyMoved > longApply*limit
	r.stalled.Store(applyStalled || r.now-d.appendMoved > limit)
	r.blocked.Store(false)
	if !leads {
		d.leftForApply = r.now
	} else if r.c.SlowAppend > 0 {
		r.leaveIfSlow(applyStalled)
	}
}

// readHangs reports whether the apply stage waits for the same read as at the last tick. A request with many reads may take long
// on all members, so they do not count together.
func (r *Core) readHangs() bool {
	if r.c.RunningRead == nil {
		return false
	}
	d := &r.slowDisk
	before := d.read
	d.read = r.c.RunningRead()
	return d.read != 0 && d.read == before
}

// leaveIfSlow transfers the leadership if the log or the state waits too long for its disk.
//
// The state may have a disk of its own. A leader that applies nothing still sends heartbeats, so no election replaces it. But it ends
// no lease, and drops the proposals of all members once too many entries are unapplied. Writes wait during a transfer, so
// a failed one is repeated only after the timeout of a request.
func (r *Core) leaveIfSlow(applyStalled bool) {
	d := &r.slowDisk
	switch took := r.appends.age(r.c.Now()); {
	case took > r.c.SlowAppend && r.now >= d.leftForAppend+r.c.RetryTicks && r.c.Node.TransferToBest():
		d.leftForAppend = r.now
		r.c.Logger.Warn("slow disk: transferring leadership", zap.Duration("append-takes", took))
	case applyStalled && r.now > d.leftForApply+r.c.RequestTicks && r.c.Node.TransferToBest():
		d.leftForApply = r.now
		r.c.Logger.Warn("slow apply: transferring leadership", zap.Int64("unapplied-entries", r.gap.Load()))
	}
}
