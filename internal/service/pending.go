package service

import (
	"sync/atomic"

	"etcd.alt/internal/replica"
)

// maxPendingCopies limits the bytes that pending writes copy with ignore_value.
const maxPendingCopies = 256 << 20

// footprint has the bytes that a write takes beside its request. The limits of the log do not bound them, and the checks of
// quota, disk and memory see only applied writes.
type footprint struct {
	copied  int64 // from stored values
	deletes int64 // the result of memoryOfDeletes
}

// pendingWrites sums the footprints of the writes that this member has proposed and not applied. Any goroutine may use it.
type pendingWrites struct{ copies, deletes pendingBytes }

// admit reports whether a write may be proposed, with some bytes of memory for all deletes. If so, release or releaseLater must follow.
func (w *pendingWrites) admit(f footprint, freeMemory int64) bool {
	if !w.copies.admit(f.copied, maxPendingCopies) {
		return false
	}
	if !w.deletes.admit(f.deletes, freeMemory) {
		w.copies.release(f.copied)
		return false
	}
	return true
}

func (w *pendingWrites) release(f footprint) {
	w.copies.release(f.copied)
	w.deletes.release(f.deletes)
}

func (w *pendingWrites) releaseLater(r *replica.Replica, f footprint) {
	w.copies.releaseLater(r, f.copied)
	w.deletes.releaseLater(r, f.deletes)
}

// pendingBytes is one sum of pendingWrites.
type pendingBytes struct {
	total atomic.Int64
	lost  atomic.Int64 // the part of total that waits for a read barrier
}

// admit adds bytes, unless the total would exceed the limit. A write above the limit is admitted if no other one is pending.
func (p *pendingBytes) admit(bytes, limit int64) bool {
	if bytes == 0 || p.total.Add(bytes) <= max(limit, bytes) {
		return true
	}
	p.release(bytes)
	return false
}

func (p *pendingBytes) release(bytes int64) {
	if bytes > 0 {
		p.total.Add(-bytes)
	}
}

// releaseLater is release for a write with an unknown outcome. It may be committed and not yet applied, so it counts
// until a read barrier has succeeded. The barrier does not wait for a write that is not committed yet. All such writes
// share one barrier at a time.
func (p *pendingBytes) releaseLater(r *replica.Replica, bytes int64) {
	if bytes > 0 && p.lost.Add(bytes) == bytes {
		p.awaitBarrier(r)
	}
}

func (p *pendingBytes) awaitBarrier(r *replica.Replica) {
	b := releaseBarrier{p, r, p.lost.Load()}
	if r.Read(b) != nil { // the replica has stopped, or its queue is full
		b.Done(nil, nil)
	}
	r.Kick()
}

// releaseBarrier releases the bytes that were lost before its barrier was requested.
type releaseBarrier struct {
	pending *pendingBytes
	replica *replica.Replica
	bytes   int64
}

// Done implements replica.Caller.
func (b releaseBarrier) Done(_ any, err error) {
	if err == nil {
		b.pending.release(b.bytes)
	}
	if err != nil || b.pending.lost.Add(-b.bytes) > 0 {
		b.pending.awaitBarrier(b.replica)
	}
}
