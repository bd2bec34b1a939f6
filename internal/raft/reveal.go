package raft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// The commit of a configuration change is on the leader's disk before any other member learns of
// it. A removed member that learns of its removal answers its clients, and may then be gone for
// ever. If the leader then lost the commit index in a power cut, it would still need the removed
// member's vote, and a cluster of two would have no quorum.

// concealCommit hides the commit of the last configuration change until that commit is on disk. It lowers the
// commit index in m to the entry before the change.
func (n *Node) concealCommit(m *raftpb.Message) {
	if n.durableCommit < n.lastChange && n.lastChange <= m.GetCommit() {
		m.Commit = new(n.lastChange - 1)
	}
}

// revealCommit sends the commit index to the members that have the last configuration change, if this member
// leads. Without this message they would wait for the next heartbeat.
func (n *Node) revealCommit() {
	s := n.raw.BasicStatus()
	if s.RaftState != raft.StateLeader {
		return
	}
	n.raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id != n.id && p.Match >= n.lastChange {
			n.ready = n.gate.pass(n.ready, []*raftpb.Message{{
				Type: raftpb.MsgHeartbeat.Enum(), From: new(n.id), To: new(id),
				Term: new(s.HardState.GetTerm()), Commit: new(min(p.Match, s.HardState.GetCommit())),
			}})
		}
	})
}
