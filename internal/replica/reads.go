package replica

import (
	"slices"

	"etcd.alt/api/errs"
	"etcd.alt/internal/raft"
)

// reads has the pending read barriers. One round of ReadIndex serves all readers that wait when it begins. A
// round that times out is repeated with a new ID. A late answer to the old round then cannot serve readers
// that arrived after the leader sent that answer.
//
// The loop owns it.
type reads struct {
	waiting []reader  // readers that wait for the next round
	round   []reader  // readers that wait for the answer to roundID
	roundID uint64    // ID of the last round; unique among all members and their starts
	retryAt int64     // tick at which the round times out
	barred  []barrier // waiting for an index to be applied, ascending
	slow    uint64    // rounds that timed out
	failed  uint64    // readers that timed out
}

type reader struct {
	caller   Caller
	deadline int64
}

// confirmation is the Caller of a reader that waits only for the answer to its round.
type confirmation struct{ Caller }

type barrier struct {
	index   uint64
	readers []reader
}

func (r *reads) add(callers []Caller, deadline int64) {
	for _, c := range callers {
		r.waiting = append(r.waiting, reader{c, deadline})
	}
}

// begin starts a round if readers wait and no round is pending. ask is Node.ReadIndex.
func (r *reads) begin(ask func(id uint64) bool, now, retry int64) {
	if len(r.waiting) == 0 || len(r.round) > 0 {
		return
	}
	r.roundID++
	if ask(r.roundID) {
		r.round, r.waiting = r.waiting, nil
		r.retryAt = now + retry
	}
}

// answered processes the answer to a round.
func (r *reads) answered(a raft.Read) {
	if a.ID != r.roundID || len(r.round) == 0 {
		return
	}
	readers := r.round[:0]
	for _, rd := range r.round {
		if _, ok := rd.caller.(confirmation); ok {
			rd.caller.Done(nil, nil)
		} else {
			readers = append(readers, rd)
		}
	}
	r.barred = append(r.barred, barrier{a.Index, readers})
	r.round = nil
}

// release answers the readers that waited for an applied index, and reports whether there were
// any.
func (r *reads) release(applied uint64) bool {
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

// retry abandons the pending round and moves its readers to the next one. It reports whether a round was
// pending.
func (r *reads) retry() bool {
	if len(r.round) == 0 {
		return false
	}
	r.waiting = append(r.round, r.waiting...)
	r.round = nil
	return true
}

// tick abandons a round that has timed out, and answers readers that have timed out.
func (r *reads) tick(now int64) {
	if now >= r.retryAt && r.retry() {
		r.slow++
	}
	r.waiting = r.expire(r.waiting, now)
	// A barrier's index may never be applied: this member was removed, or is cut off.
	for i := range r.barred {
		r.barred[i].readers = r.expire(r.barred[i].readers, now)
	}
	r.barred = slices.DeleteFunc(r.barred, func(b barrier) bool { return len(b.readers) == 0 })
}

// expire answers the readers that have timed out, which come first, and returns the others.
func (r *reads) expire(readers []reader, now int64) []reader {
	n := 0
	for ; n < len(readers) && readers[n].deadline <= now; n++ {
		readers[n].caller.Done(nil, errs.Timeout)
	}
	r.failed += uint64(n)
	return readers[n:]
}

// fail answers all readers with err.
func (r *reads) fail(err error) {
	all := append(r.waiting, r.round...)
	for _, b := range r.barred {
		all = append(all, b.readers...)
	}
	*r = reads{roundID: r.roundID}
	for _, rd := range all {
		rd.caller.Done(nil, err)
	}
}
