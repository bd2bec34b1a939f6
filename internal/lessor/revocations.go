package lessor

import (
	"maps"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/pbwire"
)

// A follower may apply a revocation, and answer its client, long before the leader applies it. The ID may even belong to a new
// lease by then. So the leader tracks the revocations in its log, and renews such an ID only after a read barrier.

// OnLeaderAppend implements replica.Config.OnLeaderAppend.
func (c *Clock) OnLeaderAppend(entries []*raftpb.Entry) {
	for _, e := range entries {
		if id, revokes := pbwire.RevokedLease(e.GetData()); revokes && e.GetType() == raftpb.EntryNormal {
			c.mu.Lock()
			c.mu.revocations[id] = e.GetIndex()
			c.mu.Unlock()
		}
	}
}

// mayBeRevokedLocked reports whether the log has a revocation of a lease ID that the Keeper may lack.
func (l *Lessor) mayBeRevokedLocked(id int64) bool {
	index, logged := l.c.Clock.mu.revocations[id]
	return logged && index > l.c.Replica.Status().Applied
}

// pruneRevocationsLocked forgets the revocations that are applied.
func (l *Lessor) pruneRevocationsLocked() {
	maps.DeleteFunc(l.c.Clock.mu.revocations, func(id int64, _ uint64) bool { return !l.mayBeRevokedLocked(id) })
}
