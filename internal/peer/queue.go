package peer

import (
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// Bounds of queues. A leader has up to 512 messages with 64 MiB of data in flight to a follower. They must fit, with the
// overhead of their entries: after one dropped append, raft sends all of them again. The entries are mostly in the memory of the
// log anyway.
const (
	streamMessages   = 4096
	pipelineMessages = 64
	queueBytes       = 128 << 20
	// besideLargest is room for small messages beside one of the largest size. Among them may be
	// a proposal for the leader, and raft does not send a dropped proposal again.
	besideLargest = 1 << 20
)

// queueBytes bounds the bytes in a queue.
func (c *Config) queueBytes() int { return max(queueBytes, int(c.MaxMessage)+besideLargest) }

// item is a queued message with its cost.
type item struct {
	m    *raftpb.Message
	size int
}

// cost estimates the size of a message in memory and on the wire.
func cost(m *raftpb.Message) int {
	n := 64 + len(m.Context)
	for _, e := range m.Entries {
		n += 48 + len(e.Data)
	}
	if m.Snapshot != nil {
		n += len(m.Snapshot.Data)
	}
	return n
}

// queue holds messages up to a number and a size. Messages that were taken out count until done is
// called for them.
type queue struct {
	maxCount, maxBytes int
	wake               chan struct{} // gets a value when the queue stops being empty, and when it is closed

	mu struct {
		sync.Mutex
		items        []item
		count, bytes int
		closed       bool
	}
}

func newQueue(count, bytes int) *queue {
	return &queue{maxCount: count, maxBytes: bytes, wake: make(chan struct{}, 1)}
}

// push appends the message and returns true, unless the queue is full or closed. An empty queue accepts a
// message of any size.
func (q *queue) push(m *raftpb.Message) bool { return q.pushWithin(m, q.maxCount) }

// pushWithin is push with another limit of the number of messages.
func (q *queue) pushWithin(m *raftpb.Message, maxCount int) bool {
	size := cost(m)
	q.mu.Lock()
	ok := !q.mu.closed && q.mu.count < maxCount && (q.mu.count == 0 || q.mu.bytes+size <= q.maxBytes)
	first := false
	if ok {
		first = len(q.mu.items) == 0
		q.mu.items = append(q.mu.items, item{m, size})
		q.mu.count++
		q.mu.bytes += size
	}
	q.mu.Unlock()
	if first {
		q.signal()
	}
	return ok
}

// replace puts m, which has no entries, in the place of the first waiting message that it supersedes. That one has no entries
// either, and the same type and index. replace reports whether there was one.
func (q *queue) replace(m *raftpb.Message) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.mu.items {
		if it := &q.mu.items[i]; it.m.GetType() == m.GetType() && it.m.GetIndex() == m.GetIndex() && len(it.m.Entries) == 0 && !q.mu.closed {
			it.m = m
			return true
		}
	}
	return false
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take returns all queued messages, and false if the queue is closed or sealed. The queue reuses the slice
// spare for later messages.
func (q *queue) take(spare []item) ([]item, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.mu.items
	q.mu.items = spare[:0]
	return items, !q.mu.closed
}

// done releases the room of messages that were taken, and clears items. An idle stream would otherwise keep their entries.
func (q *queue) done(items []item) {
	bytes := 0
	for _, i := range items {
		bytes += i.size
	}
	clear(items)
	q.mu.Lock()
	q.mu.count -= len(items)
	q.mu.bytes -= bytes
	q.mu.Unlock()
}

// seal refuses new messages. Queued ones can still be taken.
func (q *queue) seal() {
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	q.signal()
}

// close empties the queue, refuses new messages, and returns the queued ones.
func (q *queue) close() []item {
	q.mu.Lock()
	items := q.mu.items
	q.mu.items, q.mu.closed = nil, true
	q.mu.Unlock()
	q.signal()
	return items
}

func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.closed
}

// takeOne returns the first queued message. If skipAppends is set, it returns the first one that is no append.
func (q *queue) takeOne(skipAppends bool) (item, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, it := range q.mu.items {
		if !skipAppends || it.m.GetType() != raftpb.MsgApp {
			q.mu.items = slices.Delete(q.mu.items, i, i+1)
			return it, true
		}
	}
	return item{}, false
}
