package raft

import "encoding/binary"

// Read is an answered read barrier. The caller of ReadIndex with this ID may read once Index is
// applied.
type Read struct {
	ID    uint64
	Index uint64
}

// ReadIndex requests a read barrier with the given ID. It returns false if no leader is known,
// or if this leader has not applied an entry of its own term. The caller then tries again
// later, with a new ID.
func (n *Node) ReadIndex(id uint64) bool {
	s := n.Status()
	if s.Leader == 0 || (s.IsLeader && n.appliedTerm != s.Term) {
		return false
	}
	n.readTerm = s.Term
	n.raw.ReadIndex(binary.BigEndian.AppendUint64(make([]byte, 0, 8), id))
	return true
}

// answeredReads returns the answered barriers once the leader's log is known to agree with this member's. An
// answer of an earlier term is dropped: the leader of that term may have lost entries. The caller of
// ReadIndex tries again when the term changes.
func (n *Node) answeredReads() (answered []Read) {
	if len(n.reads) == 0 {
		return nil
	}
	switch s := n.Status(); {
	case s.Term != n.readTerm:
		n.reads = nil
	case s.Agrees:
		answered, n.reads = n.reads, nil
	default:
		n.reads = n.reads[len(n.reads)-1:] // a later barrier also serves the readers of earlier ones
	}
	return answered
}

// CanReadLocally reports whether clients may read the applied state of this member without a
// barrier. This member must lead, be the only voter, and have applied an entry of its own term.
// It has then applied every acknowledged write, because learners accept no writes.
//
// It returns false while the log has an unapplied configuration change. The new voter may apply
// the change earlier, and acknowledge writes that are not applied here. The same holds for a
// removed voter: it may have acknowledged all entries that were committed together with its
// removal.
func (n *Node) CanReadLocally() bool {
	if !n.IsSoleVoter() || max(n.lastChange, n.promised) > n.applied {
		return false
	}
	s := n.Status()
	return s.IsLeader && n.appliedTerm == s.Term
}

// IsSoleVoter reports whether this member alone is the quorum. It may then campaign at once.
func (n *Node) IsSoleVoter() bool {
	v := n.conf.GetVoters()
	return len(v) == 1 && v[0] == n.id && len(n.conf.GetVotersOutgoing()) == 0
}
