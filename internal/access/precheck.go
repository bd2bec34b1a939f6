package access

import (
	"etcd.alt/api/errs"
	"etcd.alt/internal/methods"
)

// requireLeader is the header with which a client asks for an error if there is no leader.
const requireLeader = "hasleader"

// NeedsLeader reports whether the client wants an error if there is no leader. A member that is stalled
// by its disk gives that error, too, so that the client moves to another one.
func NeedsLeader(c CallInfo) bool {
	v, _ := c.Metadata(requireLeader)
	return v == "true"
}

// precheck returns the reason why this member cannot answer, or nil.
func (g *Guard) precheck(row *methods.Method, c CallInfo) error {
	raft := g.c.Replica.Status()
	if raft.Learner && !row.Learner {
		return errs.NotSupportedForLearner
	}
	// A removed member runs for a moment longer. After the error of its stop, a client could not repeat a write.
	if (raft.Leader == 0 || raft.Removed || g.c.Replica.Blocked() || !row.Stalled && g.c.Replica.Stalled()) && NeedsLeader(c) {
		return errs.NoLeader
	}
	return nil
}
