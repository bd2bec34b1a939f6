package raft

import "go.etcd.io/raft/v3/raftpb"

// While the library waits for a member's first acknowledgement, it sends the same entries again after each
// heartbeat response. Each read barrier causes such a response. A member that installs a snapshot, or has a slow
// link, would get a megabyte for each of them. So a large append is repeated without its entries. If the first one was
// lost, the member accepts the empty one, and the library then sends the entries again.

// leastRepeatBytes is the size of the smallest append that is repeated without its entries.
const leastRepeatBytes = 16 << 10

// repeats has the last large append to each member, until the member accepts one or asks for an entry, or the
// append is reported as lost.
type repeats map[uint64]sentAppend

type sentAppend struct{ term, index uint64 }

// strip removes the entries of m if it repeats a large append. Otherwise it records that m is sent.
func (r repeats) strip(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgApp {
		return
	}
	bytes := 0
	for _, e := range m.GetEntries() {
		bytes += len(e.GetData())
	}
	if bytes < leastRepeatBytes {
		return
	}
	next := sentAppend{m.GetTerm(), m.GetIndex()}
	if r[m.GetTo()] == next {
		m.Entries = nil
	}
	r[m.GetTo()] = next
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
