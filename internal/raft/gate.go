package raft

import "go.etcd.io/raft/v3/raftpb"

// gate holds back messages that carry a term which is not on disk yet.
//
// A candidate with a quorum of votes from other members becomes leader and sends appends while its own vote
// may still be in the page cache. After a power cut it could vote again in that term. Two leaders of one term
// could then fill one index with different entries. So a message waits until its term is synced, which costs
// only one sync per election. The two pre-vote messages are exempt, because their term has not begun.
type gate struct {
	synced uint64 // the term of the last HardState known to be on disk
	held   []*raftpb.Message
}

// maxHeld limits the messages that wait at the gate. A member with a hung disk answers a heartbeat for each read barrier of a
// new leader. Raft tolerates the loss of messages, and the newest ones are the most useful.
const maxHeld = 256

// pass appends to out the messages that may be sent now. It keeps the last maxHeld of the others, in order.
func (g *gate) pass(out, messages []*raftpb.Message) []*raftpb.Message {
	for _, m := range messages {
		if t := m.GetType(); m.GetTerm() <= g.synced || t == raftpb.MsgPreVote || t == raftpb.MsgPreVoteResp {
			out = append(out, m)
			continue
		}
		if len(g.held) == maxHeld {
			g.held = g.held[1:]
		}
		g.held = append(g.held, m)
	}
	return out
}

// open records that term is on disk, and appends to out the messages that waited for it.
func (g *gate) open(out []*raftpb.Message, term uint64) []*raftpb.Message {
	if term <= g.synced {
		return out
	}
	g.synced = term
	held := g.held
	g.held = nil
	return g.pass(out, held)
}
