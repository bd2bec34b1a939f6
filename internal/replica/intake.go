package replica

import "go.etcd.io/raft/v3/raftpb"

// The leader's flow control knows neither the state nor the memory of a follower. So a follower that catches up could
// fill its memory with entries. It drops appends instead, and the leader sends them again.

const (
	// unappliedShare limits the unapplied entries of a follower to 1/unappliedShare of the free memory. The appends in
	// the inbox and the copies for the store take memory, too.
	unappliedShare = 4
	// leastUnapplied is the lowest limit. It lets a follower write one batch while it applies another.
	leastUnapplied = 2 * maxBatchBytes
)

// mostUnapplied returns the bytes of unapplied entries above which a follower drops appends.
func (r *Core) mostUnapplied() int64 {
	if r.c.FreeMemory == nil {
		return 2 * maxLogBytes
	}
	return min(2*maxLogBytes, max(r.c.FreeMemory()/unappliedShare, leastUnapplied))
}

// overloaded reports whether the loop must drop an append. taken is the size of the entries that raft has received since
// its last tasks. While the apply stage is idle, the written entries do not count: only further entries may commit them.
func (r *Core) overloaded(taken int64) bool {
	waiting := r.c.Node.UnwrittenBytes() + taken
	if r.gap.Load() > 0 {
		waiting += r.c.Node.UnappliedBytes()
	}
	return waiting > r.mostUnapplied()
}

// mostQueued returns the bytes of messages in the inbox above which m is dropped. It may be called on any goroutine.
func (r *Core) mostQueued(m *raftpb.Message) int64 {
	if m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 {
		return r.mostUnapplied() // the loop would drop it
	}
	return maxQueuedMessageBytes
}
