package replica

import "etcd.alt/internal/raft"

// startup tracks how much of the log of the last run is applied again. After a kill, the state may be far behind that log.
type startup struct {
	// commit is the commit index that was on disk.
	commit uint64
	// last is the last entry that was on disk, or the end of the log if a leader has shortened it since. The last run may have
	// applied all these entries, because it did not sync its commit index.
	last uint64

	replayed, serving     chan struct{}
	isReplayed, isServing bool // the channel is closed
}

func newStartup(node *raft.Node) startup {
	return startup{commit: node.Status().Commit, last: node.LastIndex(), replayed: make(chan struct{}), serving: make(chan struct{})}
}

// advance closes the channels of the steps that s has reached.
func (u *startup) advance(node *raft.Node, s *Status) {
	if u.isServing || s.Applied < u.commit {
		return
	}
	if !u.isReplayed {
		u.isReplayed = true
		close(u.replayed)
	}
	u.last = min(u.last, node.LastIndex())
	// A sole voter serves only when it can read locally, which needs an applied entry of its own term. Other members
	// need not wait for that, because their reads go through a barrier.
	if s.Agrees && s.Applied >= u.last && (s.CanReadLocally || !node.IsSoleVoter()) {
		u.isServing = true
		close(u.serving)
	}
}

// Replayed is closed when the member has applied all entries that were known to be committed at its start. That needs no leader.
func (r *Core) Replayed() <-chan struct{} { return r.startup.replayed }

// Serving is closed when the member may serve clients. Its state is then at least as new as any state that it has
// served before its start, and it knows a leader that has all its committed entries. Replayed is closed first.
func (r *Core) Serving() <-chan struct{} { return r.startup.serving }
