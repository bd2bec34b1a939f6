package raft

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"
)

// maxAsked is the number of ticks in which a follower asks a leader for one entry. The limit is needed because a leader
// does not resend an entry that the follower has acknowledged in the same term. It does not count appends: the
// leader repeats its append for each read barrier, so any number of them may precede its answer.
const maxAsked = 5

// request is a follower's request for the leader's version of an entry.
type request struct {
	entry   uint64
	asked   int    // the number of ticks in which the entry was asked for
	tick    int64  // the last of these ticks
	refused uint64 // the lowest index of an append that was refused in that tick
}

// open reports whether the follower still waits for an entry. An earlier entry begins a new request.
func (r *request) open(entry uint64, now int64) bool {
	if r.entry == 0 || entry < r.entry {
		*r = request{entry: entry}
	}
	if r.asked == 0 || r.tick != now {
		r.asked, r.tick, r.refused = r.asked+1, now, math.MaxUint64
	}
	return r.asked <= maxAsked
}

// abandon ends the wait for the entry.
func (r *request) abandon() { r.asked = maxAsked + 1 }

// mayAsk reports whether a leader can answer a request without a snapshot, also if it has forgotten the entry.
func (n *Node) mayAsk(leader uint64) bool { return n.lacksProof == nil || !n.lacksProof(leader) }

// ask refuses an append, so that the leader sends the requested entry. Unlike the
// library's rejections, this one carries a commit index, by which isRequest recognizes it.
//
// An append that is repeated within a tick gets no answer, because each answer makes the leader send it again.
func (n *Node) ask(m *raftpb.Message) *raftpb.Message {
	r := &n.leader.request
	if m.GetIndex() >= r.refused {
		return nil
	}
	r.refused = m.GetIndex()
	index, term := r.entry-1, n.log.proof.term
	if index >= n.log.prevIndex {
		term, _ = n.log.Term(index)
	}
	n.answer(m, &raftpb.Message{Index: m.Index, Reject: new(true), RejectHint: new(index), LogTerm: new(term), Commit: new(n.final)})
	return heartbeat(m)
}

// isRequest reports whether the response to an append is a refusal by ask.
func isRequest(m *raftpb.Message) bool { return m.GetReject() && m.GetCommit() != 0 }

// hasForgotten reports whether a message is a request for an entry that this leader has forgotten. The library
// would send a snapshot. The follower needs none if it has committed all forgotten entries, or has the entry of the proof.
func (n *Node) hasForgotten(m *raftpb.Message) bool {
	wanted, forgotten := m.GetRejectHint()+1, n.log.prevIndex
	if !isRequest(m) || wanted > forgotten {
		return false
	}
	return m.GetCommit() >= forgotten || n.log.proof.first() != 0 && wanted >= n.log.proof.first()
}
