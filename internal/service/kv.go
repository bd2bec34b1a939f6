package service

import (
	"context"
	"errors"
	"math"

	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/store"
)

// header returns the header of a response at a revision of the keys.
func (s *Service) header(revision int64) pbwire.Header {
	return pbwire.Header{Cluster: s.c.ClusterID, Member: s.c.MemberID, Revision: revision, Term: s.c.Replica.Status().Term}
}

// inViewFor is inView for a call that has waited for a worker. If the call has ended, it returns an error without reading.
// Otherwise clients that time out and retry could keep all workers busy with calls that have ended.
func (s *Service) inViewFor(c *rpc.Call, read func(*machine.View) error) error {
	if err := errIfEnded(c); err != nil {
		return err
	}
	return s.inView(read)
}

// errIfEnded returns an error if a call has ended.
func errIfEnded(c *rpc.Call) error {
	if c.Finished() {
		return context.DeadlineExceeded // a call that has ended otherwise needs no answer
	}
	return nil
}

// inView calls read with the published state. If a compaction or a snapshot makes that state
// unreadable meanwhile, it calls read again with the newest state.
func (s *Service) inView(read func(*machine.View) error) error {
	for {
		if err := read(s.c.Machine.View()); !outdated(err) {
			return err
		}
	}
}

func outdated(err error) bool {
	return errors.Is(err, mvcc.ErrStale) || errors.Is(err, store.ErrReplaced)
}

// put serves KV.Put.
func (s *Service) put(c *rpc.Call) {
	var r etcdserverpb.PutRequest
	if !decode(c, &r) {
		return
	}
	if err := checkPut(&r); err != nil {
		fail(c, err)
		return
	}
	s.beginPut(c, &r, false, false)
}

// beginPut proposes a put if its caller has permission. caughtUp means that this member has
// applied everything that was acknowledged before the call. admitted means that room for the
// reply is already reserved.
func (s *Service) beginPut(c *rpc.Call, r *etcdserverpb.PutRequest, caughtUp, admitted bool) {
	by, err := s.access.CallerPermissions(c)
	if err == nil {
		err = by.Put(r)
	}
	if s.access.MaybeStale(err, caughtUp) {
		s.afterBarrier(c, func() { s.putAgain(c, true, admitted) })
		return
	}
	copied := machine.CopiedByPut(s.c.Machine.View().Keys, r)
	if err == nil && !s.hasRoom(machine.CostOfPut(r), copied, memoryOfPut(r)) {
		err = errs.NoSpace
	}
	if err != nil {
		s.refuse(c, err)
		return
	}
	if r.PrevKv && !admitted {
		if e, ok := s.admit(c, func(v *mvcc.View, room *mvcc.Room) bool { return machine.FitsPut(v, r, room) }); !ok {
			s.admitLater(c, e, func() error { return errIfEnded(c) }, func() { s.putAgain(c, caughtUp, true) })
			return
		}
	}
	s.proposePayload(c, requestPut, c.Payload(), footprint{copied: copied}, by.Subject, answerPut)
}

// putAgain continues beginPut for a call that was kept with its payload.
func (s *Service) putAgain(c *rpc.Call, caughtUp, admitted bool) {
	r := &etcdserverpb.PutRequest{}
	if decoded(c, r.UnmarshalVTUnsafe(c.Payload())) {
		s.beginPut(c, r, caughtUp, admitted)
	}
}

func answerPut(s *Service, c *rpc.Call, r *machine.Result) {
	if r.Later != nil {
		s.reply(c, newAnswer(opPut, s.header(r.Revision), r))
		return
	}
	s.replyWhole(c, &putReply{s.header(r.Revision), r.PrevKV})
}

// deleteRange serves KV.DeleteRange.
func (s *Service) deleteRange(c *rpc.Call) {
	var r etcdserverpb.DeleteRangeRequest
	if !decode(c, &r) {
		return
	}
	if len(r.Key) == 0 {
		fail(c, errs.EmptyKey)
		return
	}
	s.beginDelete(c, &r, false, false)
}

// beginDelete does the same as beginPut for a delete.
func (s *Service) beginDelete(c *rpc.Call, r *etcdserverpb.DeleteRangeRequest, caughtUp, admitted bool) {
	by, err := s.access.CallerPermissions(c)
	if err == nil {
		err = by.DeleteRange(r)
	}
	if s.access.MaybeStale(err, caughtUp) {
		s.afterBarrier(c, func() { s.deleteAgain(c, true, admitted) })
		return
	}
	if err == nil && s.refusesDelete(r) {
		err = errs.NoSpace
	}
	if err != nil {
		fail(c, err)
		return
	}
	huge := s.mayOverflow(0, func(v *mvcc.View, room *mvcc.Room) bool { return namesFit(v, r, room) })
	if !admitted && (huge || r.PrevKv) {
		if e, ok := s.admit(c, func(v *mvcc.View, room *mvcc.Room) bool { return !huge && machine.FitsDelete(v, r, room) }); !ok {
			s.admitLater(c, e, func() error { return s.checkDelete(c) }, func() { s.deleteAgain(c, caughtUp, true) })
			return
		}
	}
	takes := footprint{deletes: s.memoryOfDeletes(func(v *mvcc.View, most int64) int64 { return v.DeleteMemory(r.Key, r.RangeEnd, most) })}
	s.proposePayload(c, requestDeleteRange, c.Payload(), takes, by.Subject, answerDelete)
}

// deleteAgain continues beginDelete for a call that was kept with its payload.
func (s *Service) deleteAgain(c *rpc.Call, caughtUp, admitted bool) {
	r := &etcdserverpb.DeleteRangeRequest{}
	if decoded(c, r.UnmarshalVTUnsafe(c.Payload())) {
		s.beginDelete(c, r, caughtUp, admitted)
	}
}

// checkDelete does the same as checkAnswer for a delete. It reads the request from the payload
// of the call.
func (s *Service) checkDelete(c *rpc.Call) error {
	r := &etcdserverpb.DeleteRangeRequest{}
	if err := r.UnmarshalVTUnsafe(c.Payload()); err != nil {
		return err
	}
	op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
	return s.checkAnswer(c, &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{op}})
}

func answerDelete(s *Service, c *rpc.Call, r *machine.Result) {
	s.reply(c, newAnswer(opDelete, s.header(r.Revision), r))
}

// largeTxn is the size above which a worker checks a transaction. The check would block the
// other calls of its connection for too long.
const largeTxn = 64 << 10

// txn serves KV.Txn.
func (s *Service) txn(c *rpc.Call) {
	if err := pbwire.CheckNesting(c.Payload(), s.c.MaxTxnOps); errors.Is(err, errs.TooManyOps) {
		fail(c, err)
		return
	} else if !decoded(c, err) {
		return
	}
	if len(c.Payload()) <= largeTxn {
		s.beginTxn(c, c.Payload())
		return
	}
	n := largeBytes(c.Payload())
	if !s.large.unchecked.admit(n, s.c.MaxLargeBytes) {
		fail(c, errs.TooManyRequests)
		return
	}
	c.KeepPayload()
	queued := s.workers.do(c, func() {
		s.large.unchecked.release(n)
		if c.Finished() {
			fail(c, context.DeadlineExceeded)
			return
		}
		s.beginTxn(c, c.Payload())
		s.Kick()
	})
	if !queued {
		s.large.unchecked.release(n)
	}
}

// beginTxn checks a transaction and starts it: as a read, or as a proposal.
func (s *Service) beginTxn(c *rpc.Call, payload []byte) {
	d, ok := s.decoders.Get().(*pbwire.Decoder)
	if !ok {
		d = &pbwire.Decoder{}
	}
	defer s.decoders.Put(d)
	r, err := d.Txn(payload)
	if !decoded(c, err) {
		return
	}
	access.AuditRequest(c, r)
	if err := checkTxn(r, s.c.MaxTxnOps); err != nil {
		fail(c, err)
		return
	}
	readOnly, serializable := plainReads(r)
	if !readOnly {
		s.beginWrites(c, r, payload, false, false)
		return
	}
	if !s.admitRead(c) {
		return
	}
	c.KeepPayload()
	read := func() { s.workers.do(c, func() { s.answerTxn(c, false) }) }
	switch {
	case !serializable:
		s.linearizable(c, read, func(err error) { s.counts.readTxn(c, 0, err) })
	case s.mayLack(highestRevision(r)):
		s.tryBarrier(c, read)
	default:
		read()
	}
}

// beginWrites does the same as beginPut for a transaction; payload has the encoded request. It keeps neither r nor payload.
func (s *Service) beginWrites(c *rpc.Call, r *etcdserverpb.TxnRequest, payload []byte, caughtUp, admitted bool) {
	by, err := s.access.CallerPermissions(c)
	if err == nil {
		err = by.Txn(r)
	}
	if s.access.MaybeStale(err, caughtUp) {
		s.afterBarrier(c, func() { s.txnAgain(c, true, admitted) })
		return
	}
	copied := machine.CopiedByTxn(s.c.Machine.View().Keys, r)
	if err == nil && (s.refusesAnyDelete(r) || !s.hasRoom(machine.CostOfTxn(r), copied, memoryOfTxn(r))) {
		err = errs.NoSpace
	}
	if err != nil {
		s.refuse(c, err)
		return
	}
	huge := s.mayOverflow(copied, func(v *mvcc.View, room *mvcc.Room) bool { return namesOfTxnFit(v, r, room) })
	if !admitted && (huge || readsForAnswer(r.Success) || readsForAnswer(r.Failure)) {
		fits := func(v *mvcc.View, room *mvcc.Room) bool {
			return !huge && machine.Fits(v, r.Success, room) && machine.Fits(v, r.Failure, room)
		}
		if e, ok := s.admit(c, fits); !ok {
			s.admitLater(c, e, func() error { return s.checkTxnAnswer(c) }, func() { s.txnAgain(c, caughtUp, true) })
			return
		}
	}
	deletes := s.memoryOfDeletes(func(v *mvcc.View, most int64) int64 { return largerBranch(v, r, most, deleteMemory) })
	s.proposePayload(c, requestTxn, payload, footprint{copied, deletes}, by.Subject, answerTxnWrite)
}

// txnAgain continues beginWrites for a call that was kept with its payload.
func (s *Service) txnAgain(c *rpc.Call, caughtUp, admitted bool) {
	r := &etcdserverpb.TxnRequest{}
	if decoded(c, r.UnmarshalVTUnsafe(c.Payload())) {
		s.beginWrites(c, r, c.Payload(), caughtUp, admitted)
	}
}

// checkTxnAnswer does the same as checkAnswer for the transaction in the payload of a call.
func (s *Service) checkTxnAnswer(c *rpc.Call) error {
	r := &etcdserverpb.TxnRequest{}
	if err := r.UnmarshalVTUnsafe(c.Payload()); err != nil {
		return err
	}
	return s.checkAnswer(c, r)
}

// mayTxn returns the reason to deny a transaction in a view, or nil.
func (s *Service) mayTxn(v *machine.View, c *rpc.Call, r *etcdserverpb.TxnRequest) error {
	if !v.Auth.Enabled {
		return nil
	}
	by, err := s.access.PermissionsInView(v, c)
	if err != nil {
		return err
	}
	return by.Txn(r)
}

// answerTxn answers a read-only transaction on a worker. If turn is set, the call has its turn in
// s.answers, and may send a large answer in pieces.
//
// A waiting call keeps only its payload, because a decoded transaction may take 60 times as much memory.
func (s *Service) answerTxn(c *rpc.Call, turn bool) {
	r := &etcdserverpb.TxnRequest{}
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	ranges, size, waits := 0, 0, false
	err := s.inViewFor(c, func(view *machine.View) error {
		if err := s.mayTxn(view, c, r); err != nil {
			return err
		}
		res, err := machine.ReadTxn(view.Keys, r, listBudget, func() error { return errIfEnded(c) })
		if err != nil {
			return err
		}
		ranges = len(res.Ops)
		a := newAnswer(opTxn, s.header(view.Keys.Revision), &machine.Result{Txn: res})
		listings := res.Listings()
		size = a.SizeVT()
		switch {
		case size > math.MaxInt32:
			return tooLarge(size)
		case size > wholeReply && len(listings) > 0 && !turn:
			waits = true
			s.answers.do(c.Context(), c.Conn(), func() { s.workers.enqueue(c, func() { s.answerTxn(c, true) }) })
			return nil
		case size > wholeReply && len(listings) > 0:
			release, err := mvcc.Pin(listings)
			if err != nil {
				return err
			}
			s.streamAnswer(c, a, listings, holdFor(c, release), longestListing)
			return nil
		}
		// A call with a turn must not wait for room: calls that have reserved the room may wait for its turn.
		if waits = !turn && size > smallReply && !c.ReserveReply(size, func() { s.workers.enqueue(c, func() { s.answerTxn(c, turn) }) }); waits {
			return nil
		}
		if err := a.load(); err != nil {
			return err
		}
		c.Reply(a)
		return nil
	})
	if waits {
		return
	}
	s.counts.readTxn(c, ranges, err)
	s.noteSlowTxn(c, r, size, err)
	if err != nil {
		c.FailStatus(status.Convert(toStatus(err)))
	}
}

func answerTxnWrite(s *Service, c *rpc.Call, r *machine.Result) {
	s.reply(c, newAnswer(opTxn, s.header(r.Revision), r))
}

// compact serves KV.Compact.
func (s *Service) compact(c *rpc.Call) {
	var r etcdserverpb.CompactionRequest
	if !decode(c, &r) {
		return
	}
	answer := answerCompact
	if r.Physical {
		answer = answerPhysical
	}
	s.proposeFor(c, requestCompaction, answer)
}

func answerCompact(s *Service, c *rpc.Call, r *machine.Result) {
	h := s.header(r.Revision)
	c.Reply(encoded(h.AppendTo(nil)))
}

// answerPhysical answers when the compacted records are deleted. Such calls are rare, so each
// has a goroutine that waits.
func answerPhysical(s *Service, c *rpc.Call, r *machine.Result) {
	s.waits.Go(func() {
		select {
		case <-r.Swept:
			answerCompact(s, c, r)
		case <-s.stop:
			fail(c, errs.Stopped)
		}
		c.Flush()
	})
}
