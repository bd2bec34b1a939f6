package replica

import (
	"bytes"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// A member checks a configuration change against the configuration that it has applied. Two changes may each pass
// that check, and together leave no quorum. So the leader rejects a forwarded change if the configuration has changed
// since the check; see raft.Node.Outdated. The sender then catches up, repeats the check, and proposes the change again.

// forwardedChange is a configuration change that this member has sent to a leader.
type forwardedChange struct {
	proposal
	retryAt uint64 // the index that must be applied before the next attempt; 0 unless the change was rejected
}

// rejects reports whether m has an outdated change, and returns the change to its sender in that case.
func (r *Core) rejects(m *raftpb.Message) bool {
	rejection := r.c.Node.Outdated(m)
	switch {
	case rejection == nil:
		return false
	case rejection.GetTo() == rejection.GetFrom(): // the previous leader has relayed a change of this member
		r.noteRejection(rejection)
	default:
		r.send([]*raftpb.Message{rejection})
	}
	return true
}

// noteRejection marks the change that a leader has rejected.
func (r *Core) noteRejection(m *raftpb.Message) {
	for i, change := range r.changes {
		if bytes.Equal(change.data, m.GetEntries()[0].GetData()) {
			r.changes[i].retryAt = m.GetRejectHint()
		}
	}
}

// retryChanges forgets the changes that were answered. It adds a rejected change to the held proposals when this
// member has caught up, and not earlier, because held proposals delay all later ones.
func (r *Core) retryChanges() {
	r.changes = slices.DeleteFunc(r.changes, func(change forwardedChange) bool {
		if change.retryAt == 0 || r.c.Node.Status().Applied < change.retryAt {
			return !r.calls.has(change.id)
		}
		change.retried = true
		r.held, r.offerAt = append(r.held, change.proposal), true
		return true
	})
}
