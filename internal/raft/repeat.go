package raft

import "go.etcd.io/raft/v3/raftpb"

// While the library waits for a member's first acknowledgement, it sends the same entries again after each
// heartbeat response. Each read barrier causes such a response. A member that installs a snapshot would get a
// megabyte for each of them. So a large append is sent at most once in a tick.

// leastRepeatBytes is the size of the smallest append that is not repeated.
const leastRepeatBytes = 16 << 10

// repeats has the last large append to each member in this tick.
type repeats []sentAppend

type sentAppend struct{ to, term, index uint64 }

// has reports whether m repeats the last large append to its member. Otherwise it records m.
func (r *repeats) has(m *raftpb.Message) bool {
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
	now := sentAppend{m.GetTo(), m.GetTerm(), m.GetIndex()}
	for i, before := range *r {
		if before.to == now.to {
			(*r)[i] = now
			return before == now
		}
	}
	*r = append(*r, now)
	return false
}
