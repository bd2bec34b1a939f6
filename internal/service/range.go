package service

import (
	"bytes"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/rpc"
)

// rangeKeys serves KV.Range.
func (s *Service) rangeKeys(c *rpc.Call) {
	var r etcdserverpb.RangeRequest
	if !decode(c, &r) {
		return
	}
	if err := checkRange(&r); err != nil {
		fail(c, err)
		return
	}
	if !r.Serializable && s.c.Replica.Status().Learner {
		fail(c, errs.NotSupportedForLearner)
		return
	}
	if !s.admitRead(c) {
		return
	}
	if !r.Serializable && !s.c.Replica.CanReadLocally() {
		kept := keepRange(&r)
		c.Keep()
		s.linearizable(c, func() { s.readRange(c, kept, afterBarrier) }, func(err error) {
			s.counts.requests.of(false).Observe(0, c.Now()-c.StartTime())
		})
		return
	}
	if s.mayLack(r.Revision) {
		kept := keepRange(&r)
		s.tryBarrier(c, func() { s.readRange(c, kept, afterBarrier) })
		return
	}
	s.readRange(c, &r, onConnection)
}

// rangePlace is the goroutine that attempts a range. Except with onConnection, the call and the request are kept.
type rangePlace int

const (
	onConnection rangePlace = iota
	afterBarrier            // the raft loop reads no file, because even an attempt may wait for the queue of the disk
	onWorker
)

// readRange answers a range at once if tryRange can, otherwise on a worker.
func (s *Service) readRange(c *rpc.Call, r *etcdserverpb.RangeRequest, place rangePlace) {
	kept, began := place != onConnection, c.StartTime()
	if kept {
		began = c.Now()
	}
	outcome := s.tryRange(c, r, place, began)
	if outcome == rangeHandled {
		return
	}
	request := r
	if !kept {
		request = keepRange(r)
		c.Keep()
	}
	if outcome == rangeIsColdGet {
		s.c.Answers.cold.add(s, c, request)
		return
	}
	s.workers.do(c, func() { s.answerRange(c, request) })
}

// rangeOutcome is the result of tryRange.
type rangeOutcome int

const (
	rangeHandled     rangeOutcome = iota // the call is answered, or waits for room for its reply
	rangeIsColdGet                       // see coldGets
	rangeNeedsWorker                     // the range is too large, or some of its records are not in memory
)

// maxConnectionReads limits the open calls of a connection for which its goroutine has missed a record in the page cache. With newer
// kernels, each miss starts a read. If these filled the queue of the disk, the next attempt would block all calls of the connection.
const maxConnectionReads = 32

// tryRange answers a range if that is quick and does not wait for the disk. On a worker, it requests a missing record
// from the disk. For the metrics, the read has started at began, by the clock of c.
func (s *Service) tryRange(c *rpc.Call, r *etcdserverpb.RangeRequest, place rangePlace, began time.Duration) rangeOutcome {
	view := s.c.Machine.View()
	if err := s.mayRange(view, c, r); err != nil {
		s.counts.ranged(c, began, err)
		fail(c, err)
		return rangeHandled
	}
	kept := place != onConnection
	scratch := mvcc.Scratch{
		CacheOnly: place == afterBarrier || place == onConnection && c.Conn().Delayed() >= maxConnectionReads,
		Prefetch:  place == onWorker,
	}
	defer scratch.Release()
	res, ok, err := view.Keys.RangeCached(r, &scratch)
	if place == onConnection && scratch.OnDisk() && !scratch.CacheOnly {
		c.Keep().MarkDelayed()
	}
	switch {
	case err != nil && !outdated(err):
		s.counts.ranged(c, began, err)
		fail(c, err)
	case ok && err == nil:
		reply := &rangeReply{s.header(view.Keys.Revision), res}
		if kept && !s.mayAnswer(c, r, reply.SizeVT()) {
			return rangeHandled
		}
		s.counts.ranged(c, began, nil)
		if kept {
			s.noteSlowRange(c, r, len(res.KVs), reply.SizeVT(), nil)
		}
		c.Reply(reply)
	case scratch.OnDisk() && (len(r.RangeEnd) == 0 || scratch.CacheOnly):
		return rangeIsColdGet
	default:
		return rangeNeedsWorker
	}
	return rangeHandled
}

// smallReply is the size up to which a reply is sent without waiting for room.
const smallReply = 4 << 10

// mayAnswer reports whether a range reply of this size may be sent now. If not, a worker starts
// the range again when the client has read enough. Without this limit, a few requests could use
// a great deal of memory.
func (s *Service) mayAnswer(c *rpc.Call, r *etcdserverpb.RangeRequest, size int) bool {
	return size <= smallReply || c.ReserveReply(size, func() {
		s.workers.enqueue(c, func() { s.answerRange(c, r) })
	})
}

// mayRange returns the reason to deny a range in a view, or nil.
func (s *Service) mayRange(v *machine.View, c *rpc.Call, r *etcdserverpb.RangeRequest) error {
	if !v.Auth.Enabled {
		return nil
	}
	by, err := s.access.PermissionsInView(v, c)
	if err != nil {
		return err
	}
	return by.Range(r)
}

// keepRange copies a request that aliases its payload.
func keepRange(r *etcdserverpb.RangeRequest) *etcdserverpb.RangeRequest {
	return &etcdserverpb.RangeRequest{
		Key: bytes.Clone(r.Key), RangeEnd: bytes.Clone(r.RangeEnd), Limit: r.Limit, Revision: r.Revision,
		SortOrder: r.SortOrder, SortTarget: r.SortTarget, Serializable: r.Serializable, KeysOnly: r.KeysOnly, CountOnly: r.CountOnly,
		MinModRevision: r.MinModRevision, MaxModRevision: r.MaxModRevision,
		MinCreateRevision: r.MinCreateRevision, MaxCreateRevision: r.MaxCreateRevision,
	}
}
