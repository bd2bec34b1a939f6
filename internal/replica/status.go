package replica

import (
	"slices"

	"etcd.alt/internal/raft"
)

// Status is the state of the consensus, published after each step.
type Status struct {
	raft.Status
	// CanReadLocally means that clients may read the published state without a barrier.
	CanReadLocally bool
	// Progress is the leader's view of the members at the last tick; nil on other members.
	Progress []raft.Progress
	// LeaderChanges counts the changes of the leader that this member has seen, including the first leader
	// and a leader that returns after a period without one.
	LeaderChanges uint64
	// SlowReads counts rounds of read barriers that timed out and were repeated. FailedReads
	// counts reads that timed out.
	SlowReads, FailedReads uint64
	// Installing means that a snapshot is replacing the state.
	Installing bool
}

func (s *Status) equal(o *Status) bool {
	return s.Status == o.Status && s.CanReadLocally == o.CanReadLocally && s.LeaderChanges == o.LeaderChanges &&
		s.SlowReads == o.SlowReads && s.FailedReads == o.FailedReads && s.Installing == o.Installing && slices.Equal(s.Progress, o.Progress)
}

// Status returns the last published status.
func (r *Core) Status() Status { return *r.status.Load() }

// Ticks returns the number of ticks that the loop has processed. While the number does not grow, Status may be
// outdated.
func (r *Core) Ticks() int64 { return r.ticks.Load() }

// Proposals returns the number of this member's proposals that wait for their answers, and the number of those that have failed since
// the start. A proposal fails if it times out, is dropped, or meets an overloaded or stopping member.
func (r *Core) Proposals() (pending int, failed uint64) {
	return r.inbox.proposals() + r.calls.len(), r.calls.failed.Load()
}

// CanReadLocally reports whether reads need no barrier at present; see raft.Node.CanReadLocally.
func (r *Core) CanReadLocally() bool { return r.alone.Load() }

// publish publishes the status for other goroutines.
func (r *Core) publish() {
	r.noteDeposition()
	node := r.c.Node
	s := Status{
		Status: node.Status(), CanReadLocally: node.CanReadLocally(), Progress: r.progress,
		SlowReads: r.reads.slow.Load(), FailedReads: r.reads.failed.Load(), Installing: r.install.running,
	}
	if !s.IsLeader {
		s.Progress = nil
	}
	r.alone.Store(s.CanReadLocally)
	r.soleVoter.Store(node.IsSoleVoter())
	r.gap.Store(int64(s.Commit) - int64(s.Applied))
	old := r.status.Load()
	if old != nil {
		s.LeaderChanges = old.LeaderChanges
	}
	if old != nil && (old.Leader != s.Leader || old.Term != s.Term) {
		// The leader or the term has changed: retry held proposals and the pending read round.
		r.offerAt = true
		if s.Leader != 0 {
			r.ledSince = r.in.elapsed
		}
		if r.reads.retry() || len(r.held)+len(r.relayed.messages) > 0 {
			r.inbox.kick()
		}
	}
	r.repeatEarlyRound(&s)
	if s.Leader != 0 && (old == nil || old.Leader != s.Leader) {
		s.LeaderChanges++
	}
	if old == nil || !s.equal(old) {
		r.status.Store(&s)
	}
	r.startup.advance(node, &s)
}

// repeatEarlyRound repeats the pending read round when a follower has applied the first entry of its term. Until then, a
// sole voter and a leader of the first release drop such requests, and the readers would wait for RetryTicks.
func (r *Core) repeatEarlyRound(s *Status) {
	if r.readTerm == s.Term || r.c.Node.AppliedTerm() != s.Term {
		return
	}
	r.readTerm = s.Term
	if !s.IsLeader && r.reads.repeat() {
		r.inbox.kick()
	}
}
