package raft

import "go.etcd.io/raft/v3/raftpb"

// While the library waits for a member's first acknowledgement, it sends the same entries again after each
// heartbeat response. Each read barrier causes such a response. A member that installs a snapshot, or has a slow
// link, would get a megabyte for each of them. So a large append is repeated only after a growing pause.

const (
	// leastRepeatBytes is the size of the smallest append with such a pause.
	leastRepeatBytes = 16 << 10
	// longestRepeatPause limits the pause, in ticks.
	longestRepeatPause = 8
)

// repeats has the last large append to each member, until the member accepts one or asks for an entry, or the
// append is reported as lost.
type repeats map[uint64]sentAppend

type sentAppend struct {
	term, index uint64
	at, pause   int64 // in ticks
}

// tooSoon reports whether m repeats an append within its pause. Otherwise it records that m is sent.
func (r repeats) tooSoon(m *raftpb.Message, now int64) bool {
	if m.GetType() != raftpb.MsgApp {
		return false
	}
	bytes := 0
	for _, e := range m.GetEntries() {
		bytes += len(e.GetData())
	}
	if bytes < leastRepeatBytes {
		return false
	}
	next := sentAppend{m.GetTerm(), m.GetIndex(), now, 1}
	if last := r[m.GetTo()]; last.term == next.term && last.index == next.index {
		if now < last.at+last.pause {
			return true
		}
		next.pause = min(2*last.pause, longestRepeatPause)
	}
	r[m.GetTo()] = next
	return false
}

// emptyAppends has the last append without entries to each member. While too many appends are in flight, the library
// sends such an append after each heartbeat response. On a slow link they wait behind the entries, so read barriers
// would fill the queue of the transport with them.
type emptyAppends map[uint64]emptyAppend

type emptyAppend struct {
	term, index uint64
	commit      uint64 // as far as the member can use it
	at          int64  // in ticks
}

// tooSoon reports whether m repeats an empty append of this tick. Otherwise it records that m is sent.
func (e emptyAppends) tooSoon(m *raftpb.Message, now int64) bool {
	if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 {
		return false
	}
	last, next := e[m.GetTo()], emptyAppend{m.GetTerm(), m.GetIndex(), min(m.GetCommit(), m.GetIndex()), now}
	e[m.GetTo()] = next
	return next == last
}

// sentAck is a follower's last acceptance of an append. The leader announces each new commit index with an empty
// append, and the answer would repeat that acceptance. With one client, these answers are a quarter of all messages.
type sentAck struct {
	term, index uint64
	at          int64 // in ticks
}

// repeatedBy reports whether m repeats the acknowledgement within its tick. If m accepts an append, it becomes the
// last acknowledgement.
func (a *sentAck) repeatedBy(m *raftpb.Message, now int64) bool {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() {
		return false
	}
	last := *a
	*a = sentAck{m.GetTerm(), m.GetIndex(), now}
	return *a == last
}
