package replica

import "go.uber.org/zap"

// slowDisk has the ticks by which a leader decides that its disk is too slow.
type slowDisk struct {
	givenAway int64 // the last transfer of the leadership because of the log
	// applyMoved is the last tick at which the apply stage has finished a task or had none, or this member did not lead.
	applyMoved int64
}

// leaveIfSlow transfers the leadership if the log or the state waits too long for its disk. It is called at each tick.
//
// The state may have a disk of its own. A leader that applies nothing still sends heartbeats, so no election replaces it. But it ends
// no lease, and drops the proposals of all members once too many entries are unapplied. A large request may take seconds on
// every member, so the limit for the state is the timeout of a request.
func (r *Core) leaveIfSlow(leads bool) {
	d := &r.slowDisk
	if !leads || r.applying == 0 {
		d.applyMoved = r.now
	}
	if !leads || r.c.SlowAppend == 0 {
		return
	}
	switch took := r.appends.age(r.c.Now()); {
	case took > r.c.SlowAppend && r.now >= d.givenAway+r.c.RetryTicks && r.c.Node.TransferToBest():
		d.givenAway = r.now
		r.c.Logger.Warn("slow disk: transferring leadership", zap.Duration("append-takes", took))
	case r.now-d.applyMoved > r.c.RequestTicks && r.c.Node.TransferToBest():
		d.applyMoved = r.now // writes wait during a transfer, so a failed one is not repeated at once
		r.c.Logger.Warn("slow apply: transferring leadership", zap.Int64("unapplied-entries", r.gap.Load()))
	}
}
