package replica

import "slices"

// CommitCaller is a Caller that can use the commit of its entry, while the apply stage is busy with earlier ones.
type CommitCaller interface {
	Caller
	// Committed is called at the first tick at which the entry of a ProposeInTerm is committed but not applied, if this member
	// still leads in that term. It may be called during or after Done, and must not block.
	Committed()
}

// awaitedCommit is a proposal of a CommitCaller in the log of this leader.
type awaitedCommit struct {
	term, index uint64
	caller      CommitCaller
}

// trackCommits records the CommitCallers among the proposals that raft has just accepted.
func (r *Core) trackCommits(proposals []proposal) {
	for i := range proposals {
		p := &proposals[i]
		if p.term == 0 {
			continue
		}
		if c, ok := p.caller.(CommitCaller); ok {
			later := uint64(len(proposals) - 1 - i)
			r.awaited = append(r.awaited, awaitedCommit{p.term, r.c.Node.NewestIndex() - later, c})
		}
	}
}

// reportCommits is called at each tick.
func (r *Core) reportCommits() {
	s := r.c.Node.Status()
	r.awaited = slices.DeleteFunc(r.awaited, func(a awaitedCommit) bool {
		if !s.IsLeader || s.Term != a.term {
			return true // the next leader may commit another entry at that index
		}
		if s.Applied < a.index && a.index <= s.Commit {
			a.caller.Committed()
		}
		return a.index <= s.Commit
	})
}
