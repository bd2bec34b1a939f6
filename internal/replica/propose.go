package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/internal/raft"
)

// wantsProposals reports whether the loop takes proposals from the inbox. While two tasks are being written, new
// proposals gather into a batch. Other members may keep the disk busy for ever, so the batch waits only for the
// tasks that preceded the last one.
//
// While the unapplied entries exceed maxLogBytes, the forwarded proposals are at their limit, or proposals
// are held, new ones stay in the inbox, which is bounded.
func (r *Core) wantsProposals() bool {
	if r.appends.running >= 2 && r.appends.ahead > 0 || len(r.held) > 0 {
		return false
	}
	return r.c.Node.UnappliedBytes() <= maxLogBytes && !r.forwardsTooMuch()
}

// propose offers the proposals of the batch to raft.
func (r *Core) propose() {
	r.appends.ahead = r.appends.running
	r.offer(r.in.proposals)
}

// offer gives proposals to raft, in order; a configuration change is an entry of its own. If
// raft drops a proposal, it was never logged. It is then held, with all proposals after it, and
// offered again until it times out.
func (r *Core) offer(proposals []proposal) {
	proposals = r.dropOutdated(proposals)
	if len(proposals) > 0 && (r.leaderAway() || r.justResumed()) {
		r.held = append([]proposal(nil), proposals...)
		return
	}
	for len(proposals) > 0 {
		if r.refused(proposals[0]) {
			proposals = proposals[1:]
			continue
		}
		n := slices.IndexFunc(proposals, func(p proposal) bool { return p.change })
		var err error
		switch n {
		case 0:
			n = 1
			err = r.c.Node.ProposeChange(proposals[0].data)
		case -1:
			n = len(proposals)
			fallthrough
		default:
			err = r.c.Node.Propose(entries(proposals[:n]))
		}
		if err != nil {
			r.held = append([]proposal(nil), proposals...)
			return
		}
		r.trackCommits(proposals[:n])
		s := r.c.Node.Status()
		r.noteTerm(s.Term)
		if last := &proposals[n-1]; !last.retried || r.tenure.last == 0 {
			r.tenure.last = last.id
		}
		if !s.IsLeader {
			r.forwarded.add(s.Term, r.now, proposals[:n])
			if proposals[0].change {
				r.changes = append(r.changes, forwardedChange{proposal: proposals[0]})
			}
		}
		proposals = proposals[n:]
	}
}

// away is a leader that this member is not connected with yet.
type away struct {
	leader uint64
	until  int64 // tick from which proposals are sent to it without a connection
}

// leaderAway reports whether proposals for the leader must wait until this member is connected
// with it. A proposal cannot be sent twice, because the first one may have arrived.
func (r *Core) leaderAway() bool {
	s := r.c.Node.Status()
	if r.c.Connected == nil || s.Leader == 0 || s.IsLeader || r.c.Connected(s.Leader) {
		r.away = away{}
		return false
	}
	if r.away.leader != s.Leader {
		r.away = away{s.Leader, r.now + r.c.RequestTicks/2}
	}
	return r.now < r.away.until
}

// refused reports whether a proposal is not allowed now, and answers it in that case.
func (r *Core) refused(p proposal) bool {
	if p.allowed == nil {
		return false
	}
	err := p.allowed()
	if err != nil {
		r.refuse(p, err)
	}
	return err != nil
}

// dropOutdated removes and fails proposals of ProposeInTerm if this member no longer leads in
// their term. The others are offered at once, on the same goroutine, so a leader appends them to
// its own log in that term.
func (r *Core) dropOutdated(proposals []proposal) []proposal {
	if !slices.ContainsFunc(proposals, func(p proposal) bool { return p.term != 0 }) {
		return proposals
	}
	s := r.c.Node.Status()
	return slices.DeleteFunc(proposals, func(p proposal) bool {
		if p.term == 0 || s.IsLeader && s.Term == p.term {
			return false
		}
		r.calls.failed.Add(1)
		r.refuse(p, errs.ProposalDropped)
		return true
	})
}

// refuse answers a proposal that is in no log and never will be.
func (r *Core) refuse(p proposal, err error) {
	if c := r.calls.take(p.id); c != nil {
		c.Done(nil, err)
		r.c.OnAnswered()
	}
}

// entries returns the entries for proposals. Raft keeps them, so they are not reused.
func entries(proposals []proposal) []*raftpb.Entry {
	slab := make([]raftpb.Entry, len(proposals))
	out := make([]*raftpb.Entry, len(slab))
	for i, p := range proposals {
		slab[i].Data = p.data
		out[i] = &slab[i]
	}
	return out
}

// offerHeld offers held proposals again, unless their callers have timed out. Those of other
// members come first.
func (r *Core) offerHeld() {
	r.retryChanges()
	if !r.offerAt || len(r.held)+len(r.relayed.messages) == 0 || r.c.Node.Status().Leader == 0 {
		return
	}
	r.offerAt = false
	r.relayAgain()
	held := slices.DeleteFunc(r.held, func(p proposal) bool { return !r.calls.has(p.id) })
	r.held = nil
	r.offer(held)
}

// reportAppends calls Config.OnLeaderAppend.
func (r *Core) reportAppends(tasks []*raft.Append) {
	for _, a := range tasks {
		if len(a.Entries) > 0 && r.c.OnLeaderAppend != nil && r.c.Node.Status().IsLeader {
			r.c.OnLeaderAppend(a.Entries)
		}
	}
}
