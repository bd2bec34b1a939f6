package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/raft"
)

// Limits of the applied entries in memory. A follower that needs older entries gets a snapshot.
const (
	// KeptEntries is how many of them each member keeps.
	KeptEntries = 5000
	// KeptBytes limits their size.
	KeptBytes = 16 << 20
	// followerBytes limits the entries that each member keeps for a follower that lacks them.
	followerBytes = 64 << 20
	// connectedShare lets a leader keep more for a follower that answers: 1/connectedShare of the state, up to pinnedBytes. On a
	// slow link, a snapshot would take longer than these entries, and the leader would keep pinnedBytes meanwhile.
	connectedShare = 2
	// absentShare limits the entries for a follower that does not answer to 1/absentShare of the state. Above that,
	// a snapshot is not much larger than the entries.
	absentShare = 4
	// pinnedBytes limits the log while a snapshot is being sent, and while its receiver catches up.
	pinnedBytes = 512 << 20
	// scarceShare lowers followerBytes and pinnedBytes to 1/scarceShare of the usable memory, while little of it is left.
	scarceShare = 16
	// receiverTimeouts is for how many request timeouts the log is kept for a silent member that got a snapshot.
	receiverTimeouts = 4
	// trimSteps lets the entries for a follower exceed their limit, until 1/trimSteps of them can be dropped.
	trimSteps = 16
	// untrimmedBytes is how much a follower applies before it trims its log between two ticks.
	untrimmedBytes = 2 << 20
)

// trimEarly trims the log of a follower that catches up. It can apply several times KeptBytes within a tick.
func (r *Core) trimEarly() {
	if r.untrimmed > untrimmedBytes && !r.install.running && !r.c.Node.Status().IsLeader {
		r.trim()
	}
}

// trim drops applied entries from memory.
func (r *Core) trim() {
	node := r.c.Node
	r.untrimmed = 0
	if node.Pinned() != 0 && node.Pinned() < r.excess(pinnedBytes) {
		r.c.Logger.Warn("giving up snapshot: retained raft log is too large", zap.Int64("bytes", node.LogBytes()))
		node.LetGo()
	}
	old := max(max(node.Droppable(), KeptEntries)-KeptEntries, node.Excess(KeptBytes))
	upTo := old
	if node.Status().IsLeader {
		r.firstNeeded = min(r.droppableForAll(old), r.droppableForReceivers(old)) + 1
		upTo = min(old, r.firstNeeded-1)
	} else {
		r.copy.catchingUp = nil
		if r.firstNeeded != 0 {
			// These entries are kept for other members, or for this member before the leader knows that it has them.
			upTo = min(old, max(r.firstNeeded-1, r.excess(min(followerBytes, r.mostUnapplied()))))
		}
	}
	// Compact copies the list of the remaining entries. While a follower makes that list long, it is cut in large steps.
	if applied := node.LogBytes() - node.UnappliedBytes(); upTo == old || upTo >= node.Excess(applied-applied/trimSteps) {
		node.Compact(upTo)
	}
}

// excess returns the last entry that must be dropped, so that the entries for other members fit a limit in bytes. A shortage
// of memory lowers that limit: if the leader were killed while a member lags, the cluster could lose its majority.
func (r *Core) excess(limit int64) uint64 {
	if r.c.ShortOfMemory != nil {
		if usable, short := r.c.ShortOfMemory(); short {
			limit = min(limit, max(usable/scarceShare, KeptBytes))
		}
	}
	return r.c.Node.Excess(limit)
}

// droppableForAll returns the last entry that a leader need not keep for any member. The entries after old are
// kept in any case.
func (r *Core) droppableForAll(old uint64) uint64 {
	node := r.c.Node
	upTo := node.Droppable()
	for _, p := range r.progress {
		switch {
		case p.Match >= old:
			upTo = min(upTo, p.Match)
		case !p.Active:
			upTo = min(upTo, r.droppableWithout(p))
		default:
			upTo = min(upTo, max(p.Match, r.excess(r.connectedBytes())))
		}
	}
	return upTo
}

// connectedBytes returns the limit of the entries that a leader keeps for a follower that answers.
func (r *Core) connectedBytes() int64 {
	if r.c.StateBytes == nil || r.c.ShortOfMemory == nil { // an embedded member does not notice a shortage
		return followerBytes
	}
	return min(max(r.c.StateBytes()/connectedShare, followerBytes), pinnedBytes)
}

// droppableForReceivers returns the last entry that need not be kept for the members that got a snapshot. Without
// the entries that were written meanwhile, they would need the next snapshot at once. It removes a member from
// copy.catchingUp if the member has reached old, lacks too much, or has been silent for too long.
func (r *Core) droppableForReceivers(old uint64) uint64 {
	node := r.c.Node
	upTo, remaining := node.Droppable(), r.copy.catchingUp[:0]
	for _, c := range r.copy.catchingUp {
		i := slices.IndexFunc(r.progress, func(p raft.Progress) bool { return p.ID == c.id })
		if i < 0 {
			continue // removed from the cluster
		}
		p := r.progress[i]
		c.index = max(c.index, p.Match)
		if p.Active {
			c.active = r.now
		}
		caughtUp := p.Match >= old && node.Pinned() == 0
		if !caughtUp && c.index >= r.excess(pinnedBytes) && r.now <= c.active+receiverTimeouts*r.c.RequestTicks {
			upTo, remaining = min(upTo, c.index), append(remaining, c)
		}
	}
	r.copy.catchingUp = remaining
	return upTo
}

// droppableWithout returns the last entry that need not be kept for a member that does not answer. So a restart
// under load does not cost a snapshot of a large state. If the member has missed too much, nothing is kept for it.
func (r *Core) droppableWithout(p raft.Progress) uint64 {
	if r.c.StateBytes != nil {
		if excess := r.excess(min(followerBytes, r.c.StateBytes()/absentShare)); p.Presumed() >= excess {
			return max(p.Match, excess)
		}
	}
	return r.c.Node.Droppable()
}

// send sends messages to other members. It adds firstNeeded to heartbeats, so that the followers keep these entries too.
// Otherwise the next leader would have to send a snapshot to a member that lags. If that member is needed for
// the majority, the cluster would serve no request meanwhile.
func (r *Core) send(messages []*raftpb.Message) {
	for _, m := range messages {
		if m.GetType() == raftpb.MsgHeartbeat {
			m.Index = new(r.firstNeeded)
		}
	}
	r.c.Send(messages)
}

// noteNeeded takes firstNeeded from a heartbeat. Leaders of upstream and of earlier versions send 0.
func (r *Core) noteNeeded(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgHeartbeat && m.GetTerm() >= r.c.Node.Status().Term {
		r.firstNeeded = m.GetIndex()
	}
}
