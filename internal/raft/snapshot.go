package raft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// A follower that needs forgotten entries gets a copy of the state instead:
//
//	SnapshotWanted   raft has found such a follower
//	Offer            a copy of the state is ready, up to an entry
//	Output.Send      has a MsgSnap; the log keeps the entries after the copy
//	ReportSnapshot   the transfer has succeeded or failed
//
// At most one snapshot is sent at a time.

// SnapshotWanted reports whether a follower needs a snapshot and none is offered or being sent.
func (n *Node) SnapshotWanted() bool { return n.log.wanted && n.log.offer == nil && n.sending == 0 }

// Pin keeps the log from the applied index on, while a copy of the state is made at that index or
// a later one. Offer moves the pin, and Withdraw releases it.
func (n *Node) Pin() { n.log.pin = n.applied }

// Offer offers a snapshot to raft. The log keeps the entries after it until the snapshot is
// withdrawn, or until its receiver has caught up to its index.
func (n *Node) Offer(m *raftpb.SnapshotMetadata) {
	n.log.wanted = false
	n.log.offer = &raftpb.Snapshot{Metadata: m}
	n.log.pin = m.GetIndex()
	n.receiver = 0
}

// Decline is called instead of Offer if the copy has failed. A follower that still needs a snapshot makes SnapshotWanted true again.
func (n *Node) Decline() {
	n.log.wanted = false
	n.Withdraw()
}

// Receiver returns the member that the last offered snapshot was sent to, 0 for none.
func (n *Node) Receiver() uint64 { return n.receiver }

// Withdraw drops the offered snapshot, if any, and releases the pin on the log. If a snapshot is being sent, it
// does nothing and returns false.
func (n *Node) Withdraw() bool {
	if n.sending != 0 {
		return false
	}
	n.log.offer, n.log.pin = nil, 0
	return true
}

// Pinned returns the entry after which the log is kept for a snapshot, 0 for none.
func (n *Node) Pinned() uint64 { return n.log.pin }

// ReportSnapshot reports whether a MsgSnap has reached its member. After a failure the member gets no other
// snapshot while another member waits for one. Otherwise a member with a full disk could take every copy.
func (n *Node) ReportSnapshot(id uint64, ok bool) {
	if ok {
		n.raw.ReportSnapshot(id, raft.SnapshotFinish)
		return
	}
	if id == n.sending {
		n.sending, n.log.pin = 0, 0
	}
	n.failed = append(n.failed, id)
	n.reportFailed()
}

// reportFailed passes failed snapshots on to the library, unless another member waits for a snapshot. Until
// then the library does not ask for another one.
func (n *Node) reportFailed() {
	asked := n.log.wanted || n.log.offer != nil // the library asks for no snapshot for a member that it cannot reach
	if len(n.failed) == 0 || asked && slices.ContainsFunc(n.Progress(), func(p Progress) bool { return p.Active && p.lost }) {
		return
	}
	n.raw.ReportSnapshot(n.failed[0], raft.SnapshotFailure)
	n.failed = n.failed[1:]
}

// silentElections is how many election timeouts the receiver of a snapshot may be silent while another member waits for one.
// A transfer cannot be resumed, so a shorter limit would let brief stalls of the network end each transfer.
const silentElections = 10

// Unpin stops keeping the log for a snapshot if its receiver has caught up to its index, needs
// another snapshot or is not active, or if this member does not lead any more. During the transfer the
// receiver may be silent: for silentElections if another member waits for a snapshot, and otherwise without a limit.
// The waiting member does not wait for the receiver's install, because that may hang with its disk.
func (n *Node) Unpin() {
	if n.sending == 0 {
		return
	}
	for _, p := range n.Progress() {
		keepsTurn := p.Active || p.receiving
		if n.log.wanted {
			keepsTurn = p.receiving && n.activity.within(p.ID, silentElections)
		}
		if p.ID == n.sending && keepsTurn && p.Match < n.log.pin && !p.lost {
			return
		}
	}
	n.sending, n.log.pin = 0, 0
}

// LetGo unconditionally stops keeping the log for a snapshot. The receiver needs another snapshot if the entries
// after this one are then compacted.
func (n *Node) LetGo() { n.sending, n.log.pin = 0, 0 }

// sent records the receiver of a snapshot.
func (n *Node) sent(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgSnap {
		n.sending, n.receiver = m.GetTo(), m.GetTo()
		n.failed = slices.DeleteFunc(n.failed, func(id uint64) bool { return id == m.GetTo() })
	}
}
