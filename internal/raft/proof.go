package raft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// proof keeps the last non-empty entry that was compacted from a log, and the empty entries
// between it and the start of the log. A leader sends it to a member, so that the member can
// compare the two logs.
type proof struct {
	entries []*raftpb.Entry // the first has data, the others have none
	term    uint64          // term of the entry before entries[0]
}

// forget updates the proof when the log forgets entries. before is the term of the entry before
// them.
func (p *proof) forget(entries []*raftpb.Entry, before uint64) {
	for i, e := range slices.Backward(entries) {
		if len(e.GetData()) == 0 {
			continue
		}
		if i > 0 {
			before = entries[i-1].GetTerm()
		}
		*p = proof{slices.Clone(entries[i:]), before}
		return
	}
	if len(p.entries) > 0 {
		p.entries = append(p.entries, entries...)
	}
}

// first returns the index of the entry with data, 0 for none.
func (p *proof) first() uint64 {
	if len(p.entries) == 0 {
		return 0
	}
	return p.entries[0].GetIndex()
}

// prove creates a missing proof by compacting the log through its first non-empty entry, if that
// entry may be dropped. A log that was read from disk, or that begins with a snapshot, has no
// proof for the entries before it.
func (n *Node) prove() {
	if n.log.prevIndex == 0 || n.log.proof.first() != 0 {
		return
	}
	for _, e := range n.log.entries {
		if e.GetIndex() > n.Droppable() {
			return
		}
		if len(e.GetData()) > 0 {
			n.log.compact(e.GetIndex())
			return
		}
	}
}

// Releasable returns the last entry that may be deleted on disk when the state is persisted up to
// the index durable. The last entry with data stays, so that a proof exists after a restart.
func (n *Node) Releasable(durable uint64) uint64 {
	if data := n.log.lastData(durable); data != 0 {
		return data - 1
	}
	return durable
}

// show sends the proof to a follower that has asked for an entry which this leader has
// forgotten.
func (n *Node) show(to uint64) {
	p := &n.log.proof
	if p.first() == 0 {
		return // the follower asks again, and continues without a proof after maxAsked ticks
	}
	s := n.raw.BasicStatus()
	n.ready = n.gate.pass(n.ready, []*raftpb.Message{{
		Type: raftpb.MsgApp.Enum(), From: new(n.id), To: new(to), Term: s.HardState.Term,
		Index: new(p.first() - 1), LogTerm: new(p.term), Entries: slices.Clone(p.entries), Commit: new(n.log.prevIndex),
	}})
}
