package service

import (
	"sync/atomic"

	"etcd.alt/internal/replica"
)

// maxPendingCopies limits the bytes that pending writes copy with ignore_value. Their requests are small, so the limits of
// the log do not bound them, and the checks of quota and disk see only applied writes.
const maxPendingCopies = 256 << 20

// copies counts the bytes that pending writes copy. Any goroutine may use it.
type copies struct {
	pending atomic.Int64
	lost    atomic.Int64 // the part of pending that waits for a read barrier
}

// admit reports whether a write that copies so many bytes may be proposed. If so, release or releaseLater must follow.
// A write above the limit is admitted if no other one is pending.
func (c *copies) admit(bytes int64) bool {
	if bytes == 0 || c.pending.Add(bytes) <= max(maxPendingCopies, bytes) {
		return true
	}
	c.release(bytes)
	return false
}

func (c *copies) release(bytes int64) {
	if bytes > 0 {
		c.pending.Add(-bytes)
	}
}

// releaseLater is release for a write with an unknown outcome. It may be committed and not yet applied, so it counts
// until a read barrier has succeeded. The barrier does not wait for a write that is not committed yet. All such writes
// share one barrier at a time.
func (c *copies) releaseLater(r *replica.Replica, bytes int64) {
	if bytes > 0 && c.lost.Add(bytes) == bytes {
		c.awaitBarrier(r)
	}
}

func (c *copies) awaitBarrier(r *replica.Replica) {
	b := copiesBarrier{c, r, c.lost.Load()}
	if r.Read(b) != nil { // the replica has stopped, or its queue is full
		b.Done(nil, nil)
	}
	r.Kick()
}

// copiesBarrier releases the bytes that were lost before its barrier was requested.
type copiesBarrier struct {
	copies  *copies
	replica *replica.Replica
	bytes   int64
}

// Done implements replica.Caller.
func (b copiesBarrier) Done(_ any, err error) {
	if err == nil {
		b.copies.release(b.bytes)
	}
	if err != nil || b.copies.lost.Add(-b.bytes) > 0 {
		b.copies.awaitBarrier(b.replica)
	}
}
