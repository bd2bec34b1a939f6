package raft

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Transfer transfers leadership to a member, if this one leads. Proposals are dropped
// meanwhile. Raft aborts the transfer after an election timeout.
func (n *Node) Transfer(to uint64) {
	if n.Status().IsLeader {
		n.raw.TransferLeader(to)
	}
}

// TransferToBest transfers leadership to the active voter with the longest log. Among equal logs, it prefers the voter that
// has answered in the latest tick, and then the one that had that log first, because it is nearer or has the faster disk.
// It reports whether there is such a voter.
func (n *Node) TransferToBest() bool {
	var to uint64
	var match uint64
	for _, p := range n.Progress() {
		better := to == 0 || p.Match > match || p.Match == match && n.activity.better(p.ID, to)
		if p.ID != n.id && p.Active && !p.Learner && better {
			to, match = p.ID, p.Match
		}
	}
	if to != 0 {
		n.Transfer(to)
	}
	return to != 0
}

// repeatTimeoutNow asks the target of a transfer again to campaign, if it has the whole log. The library asks only once. The target
// ignores that message until it has applied all committed changes of the configuration, and the transfer would then fail.
func (n *Node) repeatTimeoutNow() {
	s := n.raw.BasicStatus()
	if s.LeadTransferee == 0 {
		return
	}
	last := n.NewestIndex()
	for _, p := range n.Progress() {
		if p.ID == s.LeadTransferee && p.Match == last {
			n.ready = n.gate.pass(n.ready, []*raftpb.Message{{
				Type: raftpb.MsgTimeoutNow.Enum(), From: proto.Uint64(n.id), To: proto.Uint64(p.ID), Term: proto.Uint64(s.HardState.GetTerm()),
			}})
		}
	}
}
