package raft

import "go.etcd.io/raft/v3"

// grace has the state of two extensions of the library's timeouts, which are needed with slow disks.
type grace struct {
	paused, maxPaused int // ticks that pausesElection has skipped for the present sync, and their limit

	match    uint64 // the last entry that the target had acknowledged when the transfer began
	extended bool   // the transfer has got its second election timeout
}

// pausesElection reports whether the library must skip a tick, because the gate holds this member's vote or its requests
// for votes. Otherwise the syncs of the candidate and of a voter would have to fit into one election timeout together.
// The pause lasts at most one election timeout. lease.Keeper.DoubtLeader depends on that limit.
func (n *Node) pausesElection() bool {
	if n.term <= n.gate.synced {
		n.grace.paused = 0
		return false
	}
	if n.grace.paused >= n.grace.maxPaused || n.raw.BasicStatus().Lead != raft.None {
		return false
	}
	n.grace.paused++
	return true
}

// extendTransfer restarts a transfer that the last tick has aborted, once, if the target has acknowledged more entries
// during it. to is the target before that tick, 0 for none. Under load, the target needs two syncs to catch up, and one
// for its term. If the leader accepted a proposal before that, the target would lose the election.
func (n *Node) extendTransfer(to uint64) {
	if to == raft.None || n.grace.extended {
		return
	}
	if s := n.Status(); s.IsLeader && !s.Transferring && n.match(to) > n.grace.match {
		n.grace.extended = true
		n.raw.TransferLeader(to)
	}
}

// match returns the last entry that a member has acknowledged to this leader.
func (n *Node) match(id uint64) uint64 {
	for _, p := range n.Progress() {
		if p.ID == id {
			return p.Match
		}
	}
	return 0
}
