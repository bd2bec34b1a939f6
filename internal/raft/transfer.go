package raft

import (
	"go.etcd.io/raft/v3/raftpb"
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

// transfer has the age of the running transfer of the leadership.
type transfer struct {
	to    uint64 // the target; 0 if no transfer runs
	ticks int    // since the transfer began, up to repeatTicks
	// repeatTicks is half an election timeout. A later request could let the target campaign while the leader aborts the transfer
	// and appends again. The target would depose the leader, but could not win.
	repeatTicks int
}

// repeatTimeoutNow asks the target of a transfer again to campaign, if it has the whole log. The library asks only once. The target
// ignores that message until it has applied all committed changes of the configuration, and the transfer would then fail.
func (n *Node) repeatTimeoutNow() {
	s := n.raw.BasicStatus()
	t := &n.transfer
	if t.to != s.LeadTransferee {
		t.to, t.ticks = s.LeadTransferee, 0
	}
	if t.to == 0 || t.ticks == t.repeatTicks {
		return
	}
	t.ticks++
	last := n.NewestIndex()
	for _, p := range n.Progress() {
		if p.ID == t.to && p.Match == last {
			n.ready = n.gate.pass(n.ready, []*raftpb.Message{{
				Type: raftpb.MsgTimeoutNow.Enum(), From: new(n.id), To: new(p.ID), Term: new(s.HardState.GetTerm()),
			}})
		}
	}
}
