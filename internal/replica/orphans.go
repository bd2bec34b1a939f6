package replica

import "go.etcd.io/raft/v3/raftpb"

// The proposals of a term are in the log before the first entry of the next term, or their leader has relayed them,
// or they are lost. A leader that has failed relays nothing. So its unanswered proposals, the orphans, time out as
// soon as an entry of a later term is applied, seconds before their deadline.
//
// They are not proposed again. The old leader may only be paused. If it runs another program or an earlier version, it may
// relay them later.

// silentTicks is how long a leader must have been silent at the end of its term to count as failed. A leader sends a
// heartbeat at each tick, and an election timeout has at least five ticks.
const silentTicks = 3

// tenure has what this member knows about the leader of one term.
type tenure struct {
	term  uint64
	heard int64  // tick of the last message from the leader; it does not advance if this member leads
	last  uint64 // ID of the last proposal that raft has accepted in the term, 0 for none
}

// hear records a message that only a leader sends.
func (t *tenure) hear(m *raftpb.Message, now int64) {
	if kind := m.GetType(); (kind == raftpb.MsgHeartbeat || kind == raftpb.MsgApp) && m.GetTerm() == t.term {
		t.heard = now
	}
}

// noteTerm starts a new tenure if the term has changed. If the old leader has failed, its proposals become orphans.
func (r *Core) noteTerm(term uint64) {
	if term == r.tenure.term {
		return
	}
	if r.tenure.last != 0 && r.now-r.tenure.heard > silentTicks {
		r.orphans = r.tenure
	}
	r.tenure = tenure{term: term, heard: r.now}
}

// expireOrphans answers the orphans if an entry of a later term is applied. The removal of this member is no orphan,
// although its answer waits after it was applied.
func (r *Core) expireOrphans() {
	r.noteTerm(r.c.Node.Status().Term)
	if r.orphans.last != 0 && r.removal == nil && r.c.Node.AppliedTerm() > r.orphans.term {
		r.calls.failUpTo(r.orphans.last, errLeaderFailed)
		r.orphans = tenure{}
	}
}
