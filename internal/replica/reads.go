package replica

import (
	"slices"
	"sync"
	"sync/atomic"

	"etcd.alt/api/errs"
	"etcd.alt/internal/raft"
)

// reads has the pending read barriers. One round of ReadIndex serves all readers that wait when it begins. A
// round that times out is repeated with a new ID. On a slow link, every round may time out. So a late answer still
// serves the readers of its round. It must not serve later readers: they may have arrived after the leader sent it.
//
// Any goroutine may call expire and timeOut. The other methods belong to the loop.
type reads struct {
	slow   atomic.Uint64 // rounds that timed out
	failed atomic.Uint64 // readers that timed out

	mu      sync.Mutex // guards the fields below
	waiting []reader   // readers that wait for the next round
	round   []reader   // readers that wait for an answer, oldest first
	roundID uint64     // ID of the last round; unique among all members and their starts
	term    uint64     // term of the last round
	retryAt int64      // tick at which the last round times out
	overdue bool       // the last round has timed out, or must be repeated at once
	barred  []barrier  // waiting for an index to be applied, ascending
}

type reader struct {
	caller   Caller
	deadline int64  // see inbox.elapsed
	first    uint64 // ID of the first round that may serve the reader
}

// confirmation is the Caller of a reader that waits only for the answer to its round.
type confirmation struct{ Caller }

type barrier struct {
	index   uint64
	readers []reader
}

func (r *reads) add(readers []reader) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = append(r.waiting, readers...)
}

// due reports whether a round must begin.
func (r *reads) due() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.round) > 0 {
		return r.overdue
	}
	return len(r.waiting) > 0
}

// begin starts a round for all readers without an answer. ask is Node.ReadIndex.
func (r *reads) begin(ask func(id uint64) bool, term uint64, retryAt int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if term != r.term {
		r.retryLocked() // the leader of an earlier term may have lost entries
	}
	r.roundID++
	if !ask(r.roundID) {
		return
	}
	for i := range r.waiting {
		r.waiting[i].first = r.roundID
	}
	if len(r.round) > 0 {
		r.waiting = append(r.round, r.waiting...)
	}
	r.round, r.waiting = r.waiting, nil
	r.term, r.retryAt, r.overdue = term, retryAt, false
}

// answered processes the answer to a round.
func (r *reads) answered(a raft.Read) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for n < len(r.round) && r.round[n].first <= a.ID && a.ID <= r.roundID {
		n++
	}
	if n == 0 {
		return
	}
	readers := r.round[:0:n]
	for _, rd := range r.round[:n] {
		if _, ok := rd.caller.(confirmation); ok {
			rd.caller.Done(nil, nil)
		} else {
			readers = append(readers, rd)
		}
	}
	r.barred = append(r.barred, barrier{a.Index, readers})
	r.round = append([]reader(nil), r.round[n:]...) // a slice of the old array would keep all callers in memory
}

// release answers the readers that waited for an applied index, and reports whether there were
// any.
func (r *reads) release(applied uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for ; n < len(r.barred) && r.barred[n].index <= applied; n++ {
		for _, rd := range r.barred[n].readers {
			rd.caller.Done(nil, nil)
		}
	}
	if n > 0 {
		r.barred = append(r.barred[:0], r.barred[n:]...)
	}
	return n > 0
}

// retry abandons the pending rounds and moves their readers to the next one. It reports whether a round was
// pending.
func (r *reads) retry() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.retryLocked()
}

func (r *reads) retryLocked() bool {
	if len(r.round) == 0 {
		return false
	}
	r.waiting = append(r.round, r.waiting...)
	r.round = nil
	return true
}

// repeat makes the pending round due, and reports whether there is one. A late answer to it still counts.
func (r *reads) repeat() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.overdue = len(r.round) > 0
	return r.overdue
}

// tick marks a round that has timed out.
func (r *reads) tick(now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now >= r.retryAt && len(r.round) > 0 && !r.overdue {
		r.overdue = true
		r.slow.Add(1)
	}
}

// expire answers the readers that have timed out at elapsed.
func (r *reads) expire(elapsed int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	expire := func(readers []reader) (rest []reader) {
		n := countLate(readers, elapsed)
		r.timeOut(readers[:n])
		return readers[n:]
	}
	r.round, r.waiting = expire(r.round), expire(r.waiting)
	// A barrier's index may never be applied: this member was removed, or is cut off.
	for i := range r.barred {
		r.barred[i].readers = expire(r.barred[i].readers)
	}
	r.barred = slices.DeleteFunc(r.barred, func(b barrier) bool { return len(b.readers) == 0 })
}

// countLate returns how many readers have timed out at elapsed. These come first.
func countLate(readers []reader, elapsed int64) (n int) {
	for n < len(readers) && readers[n].deadline <= elapsed {
		n++
	}
	return n
}

// timeOut counts readers as failed, and answers them with errs.Timeout.
func (r *reads) timeOut(readers []reader) {
	r.failed.Add(uint64(len(readers)))
	for _, rd := range readers {
		rd.caller.Done(nil, errs.Timeout)
	}
}

// fail answers all readers with err.
func (r *reads) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := append(r.waiting, r.round...)
	for _, b := range r.barred {
		all = append(all, b.readers...)
	}
	r.waiting, r.round, r.barred = nil, nil, nil
	for _, rd := range all {
		rd.caller.Done(nil, err)
	}
}
