package raft

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Status is a member's view of the consensus.
type Status struct {
	Leader uint64 // 0 for none
	Term   uint64
	Commit uint64
	// Applied is the last entry that was reported to Node.Applied.
	Applied  uint64
	IsLeader bool
	// Established means that this member leads and has applied an entry of its own term. It has
	// then applied everything that earlier leaders have committed.
	Established bool
	// Transferring means that this member has begun to hand its leadership to another one.
	Transferring bool
	// Learner means that this member has no vote. Removed means that it was a member and is not
	// one any more, and that the others can continue without it.
	Learner, Removed bool
	// Agrees reports whether the leader has all entries that this member has committed. It is
	// true on the leader, and false while no leader is known.
	Agrees bool
	// LastTerm and LastIndex are those of the last durable entry of the log. Members without a
	// leader compare them. They are 0 while a leader is known, because every append would
	// change them.
	LastTerm, LastIndex uint64
}

// Status returns the state of the consensus.
func (n *Node) Status() Status {
	s := n.raw.BasicStatus()
	leader := s.Lead
	if leader != n.id && !isMember(n.conf, leader) {
		leader = 0 // it was removed, and raft has not noticed it yet
	}
	leads, term := s.RaftState == raft.StateLeader, s.HardState.GetTerm()
	status := Status{
		Leader:       leader,
		Term:         term,
		Commit:       s.HardState.GetCommit(),
		Applied:      n.applied,
		IsLeader:     leads,
		Transferring: s.LeadTransferee != 0,
		Established:  leads && n.appliedTerm == term,
		Agrees:       leader != 0 && n.agrees(leads, term),
		Learner:      n.learner,
		Removed:      n.departure.removed && !n.MustStay(),
	}
	if leader == 0 {
		status.LastIndex = n.log.last()
		status.LastTerm, _ = n.log.Term(status.LastIndex) // the term of the last entry is always known
	}
	return status
}

// LastIndex returns the index of the last durable entry of the log.
func (n *Node) LastIndex() uint64 { return n.log.last() }

// NewestIndex returns the index of the last entry of the log, even if that entry is not durable yet.
func (n *Node) NewestIndex() uint64 {
	n.collect()
	return n.given
}

// AppliedTerm returns the term of the last applied entry.
func (n *Node) AppliedTerm() uint64 { return n.appliedTerm }

// Progress is the leader's view of one member.
type Progress struct {
	ID uint64
	// Match is the last entry that the member has acknowledged.
	Match uint64
	// Active means that a message of the member arrived within the last two election timeouts.
	Active  bool
	Learner bool
	// lost means that the member needs entries that this leader has forgotten, and that no
	// snapshot is on its way to it.
	lost bool
	// receiving means that a snapshot was sent to the member, and the transfer has not ended.
	receiving bool
	// next is the entry that is sent to the member next.
	next uint64
}

// Presumed returns the last entry that the member is presumed to have. Before its first acknowledgement in this term,
// that is the entry at which the leader probes its log.
func (p Progress) Presumed() uint64 { return cmp.Or(p.Match, p.next-1) }

// Progress returns the leader's view of all members, itself included, in ascending order of
// their IDs. It returns nil on other members.
func (n *Node) Progress() []Progress {
	if !n.Status().IsLeader {
		return nil
	}
	var all []Progress
	n.raw.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		all = append(all, Progress{
			ID: id, Match: p.Match, Active: id == n.id || n.activity.recent(id), Learner: kind == raft.ProgressTypeLearner,
			lost: p.State != tracker.StateSnapshot && p.Next <= n.log.prevIndex,
			next: p.Next, receiving: p.State == tracker.StateSnapshot,
		})
	})
	slices.SortFunc(all, func(a, b Progress) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// activity has the time of the last message of each member. The library's RecentActive flag cannot be used
// instead, because it is reset at each election timeout.
type activity struct {
	now      int64 // ticks so far
	last     map[uint64]int64
	election int64 // ticks of an election timeout

	accepted    map[uint64]acceptance // the last one of each member
	acceptances uint64                // their number so far
}

// acceptance is a member's first acknowledgement of an index. order is its place among those of all members.
type acceptance struct{ index, order uint64 }

func (a *activity) note(id uint64) { a.last[id] = a.now }

// accept records that a member has acknowledged the log up to index.
func (a *activity) accept(id, index uint64) {
	if a.accepted[id].index != index {
		a.acceptances++
		a.accepted[id] = acceptance{index, a.acceptances}
	}
}

// better reports whether member x has answered in a later tick than member y. For the same tick, it reports whether
// x has acknowledged its last entry earlier.
func (a *activity) better(x, y uint64) bool {
	return cmp.Or(cmp.Compare(a.last[y], a.last[x]), cmp.Compare(a.accepted[x].order, a.accepted[y].order)) < 0
}

// recent reports whether the member is active.
func (a *activity) recent(id uint64) bool { return a.within(id, 2) }

// within reports whether a message from the member arrived within this number of election timeouts.
func (a *activity) within(id uint64, elections int64) bool {
	at, ok := a.last[id]
	return ok && a.now-at <= elections*a.election
}
