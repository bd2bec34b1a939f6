package raft

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// A member that was restored from an old copy of its disk has forgotten votes and entries. The
// cluster may then commit different entries at indexes that some member has already committed.
// The library does not see this: a follower answers an append below its commit index with that
// index, and the leader counts it.
//
// Therefore the log of each leader is compared with the log of this member:
//
//   - An entry up to the commit index must have the same term in both logs.
//   - Two entries with the same index and term must have the same data. They differ if a
//     restored cluster has used a term again.
//   - A term has one leader.
//   - An append is acknowledged up to its own last entry, and no further.
//
// A leader sends only entries that the follower seems to lack. So a follower rejects the first
// append of a term, and asks the leader to resend from the follower's last non-empty entry before
// that append. No two requests have the same data: if that entry matches, so do all entries
// before it. A leader that has compacted the entry sends the copy in its proof (proof.go).

// ErrDiverged stops a member if its log contradicts the log of its leader. The data of this
// member, or of others, was restored from an old copy. Or the leader belongs to the cluster that a forced start has left.
var ErrDiverged = errors.New("raft: this member has committed what the leader does not know: " +
	"a member was restored from an old copy of its data, or the old cluster still runs after --force-new-cluster")

// ErrLogLost stops a member that has lost entries which it had acknowledged.
var ErrLogLost = errors.New("the log was lost")

// leaderLog is the result of comparing the leader's log with this member's.
type leaderLog struct {
	id, term uint64
	shown    uint64 // entries up to this index were compared, or replaced by the leader's
	acked    uint64 // the leader has this member's acknowledgement up to this index, possibly from before a restart
	agrees   bool   // the leader has all entries that this member has committed
	request  request
}

// agrees reports whether the leader has all entries that this member has committed, as far as this member has
// checked. While it returns false, answeredReads holds back the answers to read barriers.
func (n *Node) agrees(leads bool, term uint64) bool {
	return leads || n.leader.agrees && n.leader.term == term
}

// examine compares a message of a leader with the log. It returns the message for raft, which
// may be a different one, or nil for none. It changes m. An error means that this member must
// stop.
func (n *Node) examine(m *raftpb.Message, s Status) (*raftpb.Message, error) {
	if m.GetTerm() < s.Term {
		return m, nil // raft refuses it
	}
	if s.IsLeader && m.GetTerm() == s.Term {
		return nil, fmt.Errorf("%w (member %x leads in the term %d, and so does this one)", ErrDiverged, m.GetFrom(), s.Term)
	}
	if l := &n.leader; l.term != m.GetTerm() {
		*l = leaderLog{id: m.GetFrom(), term: m.GetTerm()}
	} else if l.id != m.GetFrom() {
		return nil, fmt.Errorf("%w (member %x leads in the term %d, in which member %x was the leader)", ErrDiverged, m.GetFrom(), l.term, l.id)
	}
	n.departure.told = max(n.departure.told, m.GetCommit())
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		return n.examineHeartbeat(m, s.Commit)
	case raftpb.MsgSnap:
		return n.examineSnapshot(m, s.Commit)
	case raftpb.MsgApp:
		return n.examineAppend(m, s.Commit)
	}
	return m, nil
}

func (n *Node) examineHeartbeat(m *raftpb.Message, commit uint64) (*raftpb.Message, error) {
	// A leader's heartbeat has no higher commit index than this member has acknowledged.
	if m.GetCommit() > n.log.last() {
		return nil, fmt.Errorf("raft: member %x knows that this one had the entry %d, and the log ends at %d: %w",
			m.GetFrom(), m.GetCommit(), n.log.last(), ErrLogLost)
	}
	l := &n.leader
	l.acked = max(l.acked, m.GetCommit())
	// In an old copy, the log may end with entries that this leader has replaced since. Raft would commit them.
	if term, _ := n.log.Term(n.log.last()); m.GetCommit() > max(commit, l.shown) && term != m.GetTerm() {
		m.Commit = nil
		return m, nil
	}
	l.agrees = l.agrees || m.GetCommit() >= n.final
	return m, nil
}

func (n *Node) examineSnapshot(m *raftpb.Message, commit uint64) (*raftpb.Message, error) {
	at := m.GetSnapshot().GetMetadata()
	if term, err := n.log.Term(min(at.GetIndex(), n.final)); err == nil && (at.GetTerm() < term || at.GetIndex() <= n.final && at.GetTerm() != term) {
		return nil, n.diverged(m, min(at.GetIndex(), n.final))
	}
	if at.GetIndex() <= commit {
		n.leader.request.abandon() // the leader has forgotten the requested entry
		return heartbeat(m), nil   // raft would acknowledge the commit index
	}
	// If the log has the snapshot's last entry, raft installs nothing, and commits the log without a comparison. The
	// leader's next append begins that comparison.
	if term, err := n.log.Term(at.GetIndex()); err == nil && term == at.GetTerm() && !n.leader.agrees && n.leader.request.entry == 0 {
		return heartbeat(m), nil
	}
	// The entries up to the snapshot's index are covered by the state, which is compared when it
	// is installed.
	n.leader.shown = max(n.leader.shown, at.GetIndex())
	return m, nil
}

func (n *Node) examineAppend(m *raftpb.Message, commit uint64) (*raftpb.Message, error) {
	if index := n.conflict(m); index != 0 {
		return nil, n.diverged(m, index)
	}
	prev, entries, l := m.GetIndex(), m.GetEntries(), &n.leader
	end := prev + uint64(len(entries))
	if !l.agrees {
		shared := slices.ContainsFunc(entries, n.shares)
		data := n.log.lastData(n.log.lastUpTo(prev, m.GetLogTerm()))
		if !shared && data > max(l.shown, l.acked) && n.mayAsk(l.id) && l.request.open(data, n.activity.now) {
			return n.ask(m), nil
		}
		term, err := n.log.Term(prev)
		if prev <= l.shown || shared || err == nil && term == m.GetLogTerm() {
			l.shown = max(l.shown, end)
			l.agrees = end >= n.final
		}
	}
	switch {
	case prev >= commit:
		return m, nil
	case end > commit:
		m.Index, m.LogTerm, m.Entries = new(commit), entries[commit-prev-1].Term, entries[commit-prev:]
		return m, nil
	}
	known := min(end, n.final)
	if known < prev {
		// The member already has these entries, and acknowledges them once they are applied. Raft
		// gets no heartbeat here: its response would make the leader resend them at once, in an
		// endless loop.
		return nil, nil
	}
	n.answer(m, &raftpb.Message{Index: new(known)})
	return heartbeat(m), nil
}

// conflict returns the index of an entry that contradicts the log, 0 for none. Entries above
// the commit index may have another term; raft replaces them.
func (n *Node) conflict(m *raftpb.Message) uint64 {
	if prev := m.GetIndex(); prev <= max(n.final, n.leader.acked) && !n.log.mayHave(prev, m.GetLogTerm()) {
		return prev
	}
	for _, e := range m.GetEntries() {
		i := e.GetIndex()
		if i > n.log.last() {
			return 0
		}
		if !n.log.mayHave(i, e.GetTerm()) {
			if i <= n.final {
				return i
			}
			return 0
		}
		if own := n.log.at(i); own != nil && !sameEntry(own, e) {
			return i
		}
	}
	return 0
}

// shares reports whether an entry of the leader has data and is in this member's log. The two logs are then equal up to it.
func (n *Node) shares(e *raftpb.Entry) bool {
	return len(e.GetData()) > 0 && sameEntry(n.log.at(e.GetIndex()), e)
}

func sameEntry(a, b *raftpb.Entry) bool {
	return a.GetTerm() == b.GetTerm() && a.GetType() == b.GetType() && bytes.Equal(a.GetData(), b.GetData())
}

func (n *Node) diverged(m *raftpb.Message, index uint64) error {
	return fmt.Errorf("%w (member %x, which leads in the term %d, has another entry %d; this member has committed %d)",
		ErrDiverged, m.GetFrom(), m.GetTerm(), index, n.final)
}

// answer answers an append in place of the library.
func (n *Node) answer(m, response *raftpb.Message) {
	response.Type, response.From, response.To, response.Term = raftpb.MsgAppResp.Enum(), new(n.id), m.From, m.Term
	n.ready = n.gate.pass(n.ready, []*raftpb.Message{response})
}

// heartbeat returns a message for raft in place of one that was already answered. Raft learns
// from it which member leads.
func heartbeat(m *raftpb.Message) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: m.Term}
}

// lacksCommitted reports whether a candidate lacks entries that this member has committed,
// although raft would grant the vote because of the term of its last entry.
func (n *Node) lacksCommitted(m *raftpb.Message) bool {
	term, _ := n.log.Term(n.log.last())
	return m.GetIndex() < n.final && m.GetLogTerm() > term
}

// exceeds reports whether a member acknowledges an entry that this leader has not sent. The
// member has committed other entries, and would be counted for entries that it does not have.
func (n *Node) exceeds(m *raftpb.Message, s Status) bool {
	if !s.IsLeader || m.GetTerm() != s.Term || m.GetReject() || m.GetIndex() <= n.given {
		return false
	}
	if n.ahead != m.GetFrom() {
		n.ahead = m.GetFrom()
		n.logger.Errorf("member %x acknowledges the entry %d, and the log of this leader ends at %d: a member was restored from an old copy of its data",
			m.GetFrom(), m.GetIndex(), n.given)
	}
	return true
}
