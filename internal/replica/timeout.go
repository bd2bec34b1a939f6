package replica

import (
	"go.uber.org/zap"

	"etcd.alt/api/errs"
)

// timeout is the error of a proposal that was not applied in time. It names the likely cause.
// errors.Is also matches it with errs.Timeout.
type timeout struct{ why *errs.Error }

// Error implements error.
func (t timeout) Error() string { return t.why.Error() }

// Unwrap returns the error that clients see.
func (t timeout) Unwrap() error { return t.why }

// Is reports whether target is errs.Timeout.
func (t timeout) Is(target error) bool { return target == errs.Timeout }

var (
	errLeaderFailed   = timeout{errs.TimeoutDueToLeaderFail}
	errConnectionLost = timeout{errs.TimeoutDueToConnectionLost}
)

// timedOut returns the error of a proposal after its deadline. If there is no connected leader now, the likely
// cause is the lost connection. If the leader or the term has changed since the proposal was made, the proposal
// may have been lost with the earlier leader.
func (r *Core) timedOut(deadline int64) error {
	s := r.c.Node.Status()
	switch {
	case s.Leader == 0, !s.IsLeader && r.c.Connected != nil && !r.c.Connected(s.Leader):
		return errConnectionLost
	case deadline-r.c.RequestTicks < r.ledSince:
		return errLeaderFailed
	}
	return errs.Timeout
}

// expire answers the requests that have timed out at elapsed. The callback why maps the deadline of a proposal to its
// error. Any goroutine may call expire.
func (r *Core) expire(elapsed int64, why func(deadline int64) error) {
	r.calls.expire(elapsed, why)
	for _, p := range r.inbox.expired(elapsed) {
		r.calls.abort(p.caller, why(p.deadline))
	}
	r.reads.expire(elapsed)
	r.reads.timeOut(r.inbox.expiredReads(elapsed))
}

// expireIfStalled answers the requests that have timed out, if the loop has missed the ticks of half a timeout. The loop
// may wait for the disk, and a disk may hang for ever. Shorter delays are left to the loop, which knows the likely cause of a timeout.
func (r *Core) expireIfStalled(elapsed, missed int64) {
	least := r.c.RequestTicks/2 + 1
	if missed < least {
		return
	}
	if missed > r.c.RequestTicks {
		r.blocked.Store(true) // until the loop's next tick
	}
	r.expire(elapsed, func(int64) error { return errs.Timeout })
	r.c.OnAnswered()
	if missed == least {
		r.c.Logger.Warn("the raft loop is stalled, probably by a slow disk: requests will time out", zap.Int64("missed-ticks", missed))
	}
}
