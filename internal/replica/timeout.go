package replica

import "etcd.alt/api/errs"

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
