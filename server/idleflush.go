package server

const (
	// replayMemory is more than a start takes to replay the entries since the last flush.
	replayMemory = 128 << 20
	// idleFlushBytes is the least growth of the records between two flushes of an idleFlush.
	idleFlushBytes = 1 << 20
)

// idleFlush decides when a member with little free memory flushes its store, so that a start after a crash has little to replay.
// It waits for a pause of the writes, not for a refusal, because the clients may use only other members.
type idleFlush struct {
	seen    int64 // the bytes in use at the last call
	pending int64 // their growth since the last flush
}

// due is called every second with the bytes of the records in use and of the free memory. It reports whether the caller must flush.
// While the store may stall, the flush is postponed.
func (f *idleFlush) due(inUse, free int64, mayStall func() bool) bool {
	grown := max(inUse-f.seen, 0)
	f.seen, f.pending = inUse, f.pending+grown
	if grown > 0 || f.pending < idleFlushBytes || free >= replayMemory || mayStall() {
		return false
	}
	f.pending = 0
	return true
}
