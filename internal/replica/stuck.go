package replica

import (
	"fmt"

	"go.uber.org/zap"

	"etcd.alt/internal/raft"
)

// uncommitted is the last entry that any member had at an earlier tick of this leader.
type uncommitted struct {
	term, index uint64
	since       int64
}

// checkCommit is called at each tick. It warns if a leader has not committed an entry within the timeout of a request.
// Heartbeats are small and need no disk, so the leader may keep its majority meanwhile, and reads and health checks succeed.
func (r *Core) checkCommit(s raft.Status) {
	if a := r.uncommitted; s.IsLeader && a.term == s.Term && s.Commit < a.index {
		if r.now-a.since <= r.c.RequestTicks {
			return
		}
		var acknowledged []string
		for _, p := range r.progress {
			acknowledged = append(acknowledged, fmt.Sprintf("%x=%d", p.ID, p.Match))
		}
		r.c.Logger.Warn("entries are not committed although heartbeats are answered: check the disks of the members, and the MTU of the network",
			zap.Uint64("commit-index", s.Commit), zap.Strings("acknowledged", acknowledged))
	}
	r.uncommitted = uncommitted{term: s.Term, since: r.now}
	for _, p := range r.progress {
		r.uncommitted.index = max(r.uncommitted.index, p.Match)
	}
}
