package raft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A removed member answers its clients and stops. Its machine may then be gone for ever. So it must do
// neither until the others can continue without it:
//
//   - If another leader has sent the commit index of the removal, that leader has it on disk.
//   - If this member led until its removal, or has restarted since, possibly no other member
//     knows that the removal is committed. In a cluster of two, the remaining member would then
//     need the vote of this one. This member keeps running, votes, and sends the commit index. It
//     is finished when a leader sends that index back, or when another voter refuses its
//     connections.
//
// At that point the client gets its answer. But if the leader that removed this member fails just
// then, the others may not know of the commit. Of four voters, the two that remain would need
// this member's vote. So it keeps running until most voters refuse its connections, or for one
// request timeout, which is long enough for several elections.
//
// A candidate that asks a removed member for its vote does not know of the removal. The removed
// member may have to reject the vote, because its log is longer. So it also sends its commit
// index to the candidate.

// departure describes the removal of this member.
type departure struct {
	removed   bool
	index     uint64     // the entry that has removed it
	term      uint64     // the term in which that entry was applied
	followers []Progress // the members at that time, if this one led them
	told      uint64     // the highest commit index that a leader has sent to this member
}

// MustStay reports whether this member was removed, and the others may still need it.
func (n *Node) MustStay() bool {
	return n.departure.removed && n.departure.told < n.departure.index
}

// MayLeave reports whether this member may stop, given that the member refusedBy has applied this member's
// removal and refuses its connections. If this member has applied the removal too, a learner's refusal is not
// enough: a learner cannot lead, and the only other voter may still need this member's vote.
func (n *Node) MayLeave(refusedBy uint64) bool {
	return isMember(n.conf, n.id) || !slices.Contains(n.conf.GetLearners(), refusedBy)
}

// MostRefuse reports whether a majority of the other voters is among the members that refuse the connections of
// this one. They have applied its removal.
func (n *Node) MostRefuse(refusing []uint64) bool {
	others, refuse := 0, 0
	for _, id := range n.conf.GetVoters() {
		if id == n.id {
			continue
		}
		others++
		if slices.Contains(refusing, id) {
			refuse++
		}
	}
	return 2*refuse > others
}

// noteRemoval records which of the applied entries has removed this member. followers is the
// progress of the members before these entries, nil unless this one has led.
func (n *Node) noteRemoval(entries []*raftpb.Entry, followers []Progress) {
	d := &n.departure
	if !d.removed {
		return
	}
	d.followers, d.term = followers, n.raw.BasicStatus().HardState.GetTerm()
	if d.index != 0 {
		return
	}
	for _, e := range entries {
		if _, own := n.OwnRemoval(e); own {
			d.index = e.GetIndex()
		}
	}
}

// OwnRemoval reports whether an entry removes this member, and returns the ID of its request.
// Any goroutine may call it.
func (n *Node) OwnRemoval(e *raftpb.Entry) (request uint64, own bool) {
	if e.GetType() != raftpb.EntryConfChange {
		return 0, false
	}
	c := &raftpb.ConfChange{}
	if err := proto.Unmarshal(e.GetData(), c); err != nil || c.GetType() != raftpb.ConfChangeRemoveNode || c.GetNodeId() != n.id {
		return 0, false
	}
	return c.GetId(), true
}

// FinalHeartbeats returns heartbeats for the other members if this one was removed while it led; otherwise nil.
// They carry the commit index, which includes the removal. The leader has stepped down and raft sends nothing
// more. Members that lack the removal entry get no heartbeat, because it would delay their vote for a member
// that has the entry.
func (n *Node) FinalHeartbeats() []*raftpb.Message {
	var out []*raftpb.Message
	d := &n.departure
	for _, p := range d.followers {
		if p.ID == n.id || p.Match < d.index {
			continue
		}
		out = append(out, &raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: new(n.id), To: new(p.ID),
			Term: new(d.term), Commit: new(min(p.Match, n.applied)),
		})
	}
	return out
}

// RemovalMessages returns, once, a final MsgApp for each member that the last applied entries removed. Only a
// leader has such messages. Each has up to maxMessageBytes of the applied entries that the member may lack. A
// member that needs compacted entries gets none. Raft stops sending to removed members, but a client may wait at
// one of them for the answer to that removal.
func (n *Node) RemovalMessages() []*raftpb.Message {
	out := n.removals
	n.removals = nil
	return out
}

// prepareRemovalMessages prepares RemovalMessages. before is the progress of the members before
// the change.
func (n *Node) prepareRemovalMessages(before []Progress) {
	n.removals = nil
	s := n.raw.BasicStatus()
	for _, p := range before {
		if p.ID == n.id || isMember(n.conf, p.ID) {
			continue
		}
		prev := min(p.next-1, n.applied)
		logTerm, err := n.log.Term(prev)
		if err != nil {
			continue // the member is too far behind
		}
		var entries []*raftpb.Entry
		if prev < n.applied {
			if entries, err = n.log.Entries(prev+1, n.applied+1, maxMessageBytes); err != nil {
				continue
			}
		}
		n.removals = n.gate.pass(n.removals, []*raftpb.Message{{
			Type: raftpb.MsgApp.Enum(), From: new(n.id), To: new(p.ID), Term: new(s.HardState.GetTerm()),
			LogTerm: new(logTerm), Index: new(prev), Entries: entries, Commit: new(n.applied),
		}})
	}
}

// tellCommit tells a candidate how much of its log is committed, if this member has left the
// configuration. The message is a MsgHeartbeatResp with Commit and LogTerm set; only learnCommit
// reads these fields.
func (n *Node) tellCommit(candidate *raftpb.Message, term uint64) {
	known := min(candidate.GetIndex(), n.final)
	if known == 0 {
		return // a member that has just joined may have no term, and messages of term 0 are refused
	}
	logTerm, err := n.log.Term(known)
	if isMember(n.conf, n.id) || err != nil {
		return
	}
	n.ready = n.gate.pass(n.ready, []*raftpb.Message{{
		Type: raftpb.MsgHeartbeatResp.Enum(), From: new(n.id), To: candidate.From, Term: new(term),
		Commit: new(known), LogTerm: new(logTerm),
	}})
}

// learnCommit adopts the commit index sent by tellCommit, if this member has no leader. Both logs have the
// same entries up to that index, because the entry at that index has the same term in both.
func (n *Node) learnCommit(m *raftpb.Message, s Status) {
	commit := m.GetCommit()
	if s.Leader != 0 || commit <= s.Commit || commit > n.log.last() || !n.log.mayHave(commit, m.GetLogTerm()) {
		return
	}
	// An empty append without a sender passes the commit index to the library. The library compares the term
	// again, because an unfinished write may replace the entry in n.log. The response is addressed to raft.None,
	// and Appended drops it.
	_ = n.raw.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(n.id), Term: new(s.Term),
		Index: new(commit), LogTerm: new(m.GetLogTerm()), Commit: new(commit),
	})
}
