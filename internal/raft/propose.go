package raft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// ErrDropped is returned for a proposal that is in no log and never will be: there is no
// leader, leadership is being transferred, or too many entries are uncommitted.
var ErrDropped = raft.ErrProposalDropped

// Propose proposes the entries as one batch. The Node keeps their data. If Propose returns ErrDropped, none of
// the entries is in a log, and none ever will be.
func (n *Node) Propose(entries []*raftpb.Entry) error {
	if !n.Status().IsLeader || !n.mayOmitData(entries) {
		return n.propose(entries, nil)
	}
	// On a leader, the library copies the entries. To avoid copying their data, it is detached
	// here and attached to the copies before they leave the Node.
	data := make([][]byte, len(entries))
	for i, e := range entries {
		data[i], e.Data = e.Data, nil
	}
	err := n.propose(entries, nil)
	if err == nil {
		n.collect()
		entries = n.out.Appends[len(n.out.Appends)-1].Entries
		entries = entries[len(entries)-len(data):]
		n.uncounted.last = entries[len(entries)-1].GetIndex()
	}
	for i, e := range entries {
		e.Data = data[i]
	}
	return err
}

// uncounted describes the proposals that were passed to the library without their data. The
// library does not count them as bytes in flight to a follower.
type uncounted struct {
	bytes int
	last  uint64 // the index of the last one
}

// mayOmitData reports whether the library may get proposals without their data, and if so adds their size to
// n.uncounted. Such data in flight is limited to maxUncountedBytes. Without that limit, a slow follower's
// send queue would overflow, and messages would be lost.
func (n *Node) mayOmitData(entries []*raftpb.Entry) bool {
	size := 0
	for _, e := range entries {
		size += len(e.GetData())
	}
	u := &n.uncounted
	if u.bytes+size > maxUncountedBytes {
		if size > maxUncountedBytes || n.onItsWay(u.last) {
			return false
		}
		u.bytes = 0
	}
	u.bytes += size
	return true
}

// onItsWay reports whether an entry may be in flight to a follower. Followers that are being
// probed are ignored, because they have at most one message in flight.
func (n *Node) onItsWay(index uint64) (is bool) {
	n.raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		is = is || id != n.id && p.State == tracker.StateReplicate && p.Match < index
	})
	return is
}

// propose steps a MsgProp. checkedAt is nil except for a configuration change; see Outdated.
func (n *Node) propose(entries []*raftpb.Entry, checkedAt *uint64) error {
	// Status reports no leader if the leader was removed. The library would still forward the proposal to that
	// member, and the proposal would be lost without an error.
	if n.Status().Leader == 0 {
		return ErrDropped
	}
	return n.raw.Step(&raftpb.Message{
		Type:    raftpb.MsgProp.Enum(),
		From:    new(n.id),
		Index:   checkedAt,
		Entries: entries,
	})
}

// ProposeChange proposes a configuration change, as an entry of its own. If it returns ErrDropped, the change is
// in no log and never will be. ErrDropped is also returned until this member has applied the previous change and
// an entry of the current term.
func (n *Node) ProposeChange(data []byte) error {
	s := n.Status()
	// The leader must have applied an entry of its own term. Until then, its library replaces a
	// change by an empty entry, and a follower that forwarded the change would not notice.
	if n.appliedTerm != s.Term || n.lastChange > n.applied {
		return ErrDropped
	}
	entries := []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum(), Data: data}}
	if err := n.propose(entries, new(n.applied)); err != nil {
		return err
	}
	if entries[0].GetType() != raftpb.EntryConfChange {
		return ErrDropped // the library has replaced it by an empty entry
	}
	return nil
}

// Outdated returns a rejection for the sender of a MsgProp if this member leads, and has applied a configuration
// change that the sender had not applied when it called ProposeChange. The caller must not step m then.
// Otherwise Outdated returns nil.
//
// The Index of m is the applied index of the sender. Other programs and earlier versions set none, and get no
// rejection. A rejection is a MsgProp with Reject set; its RejectHint is the index that the sender must apply.
func (n *Node) Outdated(m *raftpb.Message) *raftpb.Message {
	if m.GetIndex() == 0 || m.GetIndex() >= n.confIndex || !n.Status().IsLeader {
		return nil
	}
	return &raftpb.Message{
		Type: raftpb.MsgProp.Enum(), From: new(n.id), To: m.From, Entries: m.Entries,
		Reject: new(true), RejectHint: new(n.confIndex),
	}
}

// StepProposals processes a MsgProp from another member. If it returns ErrDropped, the proposals are in no log
// and were not forwarded, and the caller may try again with the same message.
func (n *Node) StepProposals(m *raftpb.Message) error {
	s := n.Status()
	n.activity.note(m.GetFrom())
	// The library of a leader replaces a configuration change by an empty entry until it has
	// applied an entry of its own term and the previous change; see ProposeChange.
	entries := m.GetEntries()
	first := entries[0]
	early := first.GetType() != raftpb.EntryNormal && (n.appliedTerm != s.Term || n.lastChange > n.applied)
	if s.Leader == 0 || early {
		return ErrDropped
	}
	err := n.raw.Step(m)
	if len(entries) == 1 && entries[0] != first {
		entries[0] = first // undo the replacement; lastChange does not include the previous change yet
		return ErrDropped
	}
	return err
}
