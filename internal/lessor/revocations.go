package lessor

import (
	"maps"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/pbwire"
)

// A follower may apply a revocation, and answer its client, long before the leader applies it. The ID may even belong to a new
// lease by then. So the leader tracks the revocations in its log, and renews such an ID only after a read barrier.

// revocation is the position of an entry in the log.
type revocation struct{ term, index uint64 }

// OnLeaderAppend implements replica.Config.OnLeaderAppend.
func (c *Clock) OnLeaderAppend(entries []*raftpb.Entry) {
	for _, e := range entries {
		if id, revokes := pbwire.RevokedLease(e.GetData()); revokes && e.GetType() == raftpb.EntryNormal {
			c.mu.Lock()
			c.mu.revocations[id] = revocation{e.GetTerm(), e.GetIndex()}
			c.mu.Unlock()
		}
	}
}

// mayBeRevokedLocked reports whether the log has a revocation of a lease ID that the Keeper may lack. The entries of
// terms before that of the Keeper are applied or lost.
func (l *Lessor) mayBeRevokedLocked(id int64) bool {
	c := l.c.Clock
	r, logged := c.mu.revocations[id]
	return logged && r.term >= c.mu.keeper.Term() && r.index > l.c.Replica.Status().Applied
}

// pruneRevocationsLocked forgets the revocations that are applied or lost.
func (l *Lessor) pruneRevocationsLocked() {
	maps.DeleteFunc(l.c.Clock.mu.revocations, func(id int64, _ revocation) bool { return !l.mayBeRevokedLocked(id) })
}
