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
	if (raft.Leader == 0 || g.c.Replica.Blocked() || !row.Stalled && g.c.Replica.Stalled()) && NeedsLeader(c) {
		return errs.NoLeader
	}
	return nil
}
