package service

import (
	"context"
	"math"

	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/rpc"
)

// A write is proposed only when its reply has room: after it is applied it must be answered,
// whether or not the client reads. The size of the reply is estimated from the index. The same
// estimate refuses requests with an answer too large to be sent.

const (
	// wholeVisits limits the index entries that the goroutine of a connection visits for an estimate.
	wholeVisits = 512
	// maxHeavyWrites limits the pending heavy writes. A write is heavy if the sorted or filtered
	// lists of its answer hold more than heavyList bytes in memory.
	maxHeavyWrites = 16
	heavyList      = 1 << 20
)

// replyEstimate is the room that the reply of a write needs.
type replyEstimate struct {
	bytes int
	large bool // the estimate exceeded its limits, so a worker must check the request
}

// admit reports whether a write may be proposed now. The callback fits estimates the size of the
// records that the reply needs. If admit returns false, the caller passes the estimate to
// admitLater.
func (s *Service) admit(c *rpc.Call, fits func(*mvcc.View, *mvcc.Room) bool) (replyEstimate, bool) {
	room := mvcc.Room{Bytes: wholeReply, Visits: wholeVisits}
	if !fits(s.c.Machine.View().Keys, &room) {
		return replyEstimate{wholeReply, true}, false
	}
	size := wholeReply - int(room.Bytes)
	return replyEstimate{bytes: size}, size <= smallReply || c.Keep().ReserveReply(size, nil)
}

// admitLater keeps the payload of a write until its reply has room. A worker then calls check().
// An error fails the call; otherwise the worker calls again(). If e is not large and there is room
// already, admitLater calls again() directly, without the check.
func (s *Service) admitLater(c *rpc.Call, e replyEstimate, check func() error, again func()) {
	c.KeepPayload()
	var proceed func(caughtUp bool)
	proceed = func(caughtUp bool) {
		switch err := check(); {
		case s.access.MaybeStale(err, caughtUp):
			s.afterBarrier(c, func() { proceed(true) })
		case err != nil:
			c.FailStatus(status.Convert(toStatus(err)))
		default:
			again()
		}
	}
	job := func() {
		proceed(false)
		s.Kick()
	}
	switch {
	case !c.ReserveReply(e.bytes, func() { s.workers.enqueue(c, job) }):
	case e.large:
		s.workers.do(c, job)
	default: // room has become free since admit
		again()
	}
}

// checkAnswer refuses a transaction if its answer would be too large to be sent, or to be
// sorted in memory, or if its revision would be too large for the store or the memory.
// It walks the index, and may read the disk for comparisons. Its result depends on
// the data, so it first checks the permissions in the same view.
func (s *Service) checkAnswer(c *rpc.Call, r *etcdserverpb.TxnRequest) error {
	return s.inViewFor(c, func(v *machine.View) error {
		if err := s.mayTxn(v, c, r); err != nil {
			return err
		}
		wanted := func() error { return errIfEnded(c) }
		ops, err := machine.Chosen(v.Keys, r, wanted)
		if err != nil {
			return err
		}
		// This check is the first, because it also limits the keys that AnswerBytes visits for sorted and filtered ranges.
		held := machine.Held(v.Keys, ops, listBudget)
		if held > listBudget {
			return errs.TooManyRequests
		}
		const most = 8 * math.MaxInt32 // larger answers are not measured
		size, err := machine.AnswerBytes(v.Keys, ops, most, wanted)
		if err != nil {
			return err
		}
		if size > math.MaxInt32 {
			return tooLarge(int(size))
		}
		if s.overflows(v.Keys, r) {
			return errs.RequestTooLarge
		}
		if held > heavyList && !s.admitHeavy(c) {
			return errs.TooManyRequests
		}
		return nil
	})
}

// admitHeavy reserves one of maxHeavyWrites slots until the call ends. It returns false if none
// is free.
func (s *Service) admitHeavy(c *rpc.Call) bool {
	if s.heavy.Add(1) > maxHeavyWrites {
		s.heavy.Add(-1)
		return false
	}
	context.AfterFunc(c.Context(), func() { s.heavy.Add(-1) })
	return true
}

// readsForAnswer reports whether any of ops reads records for its answer. Most writes read none,
// and need no estimate from the index.
func readsForAnswer(ops []*etcdserverpb.RequestOp) bool {
	for _, op := range ops {
		switch o := op.GetRequest().(type) {
		case *etcdserverpb.RequestOp_RequestRange:
			if !o.RequestRange.CountOnly {
				return true
			}
		case *etcdserverpb.RequestOp_RequestPut:
			if o.RequestPut.PrevKv {
				return true
			}
		case *etcdserverpb.RequestOp_RequestDeleteRange:
			if o.RequestDeleteRange.PrevKv {
				return true
			}
		case *etcdserverpb.RequestOp_RequestTxn:
			if readsForAnswer(o.RequestTxn.Success) || readsForAnswer(o.RequestTxn.Failure) {
				return true
			}
		}
	}
	return false
}
