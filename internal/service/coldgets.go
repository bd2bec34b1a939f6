package service

import (
	"sync"
	"sync/atomic"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

// A get is cold if its small record is only on the disk. After a barrier, and above maxConnectionReads, each small range
// that the cache cannot answer counts as cold.
//
// One worker requests the records of a group of cold gets from the disk, waits once, and sends the replies together.

// maxColdGroup limits a group, and so the gets that one slow read can delay.
const maxColdGroup = 16

// coldGroup is a group of cold gets. Its calls and requests are kept.
type coldGroup struct {
	service  *Service
	calls    []*rpc.Call
	requests []*etcdserverpb.RangeRequest
}

// coldGets collects the cold gets of all connections, until any burst of input or any barrier is handled. Several
// goroutines may use it.
type coldGets struct {
	mu   sync.Mutex                // guards the group in open, and changes of open
	open atomic.Pointer[coldGroup] // nil if no get waits for start
}

// add adds a get to the open group. It starts the group if that is full. Otherwise a call of start must follow.
func (g *coldGets) add(s *Service, c *rpc.Call, r *etcdserverpb.RangeRequest) {
	g.mu.Lock()
	group := g.open.Load()
	if group == nil {
		group = &coldGroup{service: s}
		g.open.Store(group)
	}
	group.calls, group.requests = append(group.calls, c), append(group.requests, r)
	full := len(group.calls) == maxColdGroup
	if full {
		g.open.Store(nil)
	}
	g.mu.Unlock()
	if full {
		group.start()
	}
}

// start passes the open group to a worker. It never blocks.
func (g *coldGets) start() {
	if g.open.Load() == nil {
		return
	}
	g.mu.Lock()
	group := g.open.Swap(nil)
	g.mu.Unlock()
	if group != nil {
		group.start()
	}
}

func (g *coldGroup) start() {
	g.service.getters.doJob(job{call: g.calls[0], others: g.calls[1:], run: g.answer})
}

// answer first answers the gets with records in memory. Then it waits for the record that was requested last. By then the others are
// usually in memory. If one is not, its get becomes a job of its own, so that the reads do not wait for each other.
func (g *coldGroup) answer() {
	began := g.calls[0].Now()
	var answered rpc.Batch
	waiting := make([]int, 0, maxColdGroup)
	for i := range g.calls {
		if g.try(i, began, &answered) {
			waiting = append(waiting, i)
		}
	}
	answered.Flush()
	if len(waiting) == 0 {
		return
	}
	last, others := waiting[len(waiting)-1], waiting[:len(waiting)-1]
	g.service.answerRange(g.calls[last], g.requests[last])
	answered.Add(g.calls[last])
	for _, i := range others {
		if g.try(i, began, &answered) {
			g.separate(i)
		}
	}
	answered.Flush()
}

// try reports whether get i waits for a record that is now requested from the disk. Otherwise the get is added to
// answered, or becomes a job of its own. A call that has ended is not read.
func (g *coldGroup) try(i int, began time.Duration, answered *rpc.Batch) (waits bool) {
	c, outcome := g.calls[i], rangeNeedsWorker
	if !c.Finished() {
		outcome = g.service.tryRange(c, g.requests[i], onWorker, began)
	}
	switch outcome {
	case rangeHandled:
		answered.Add(c)
	case rangeNeedsWorker:
		g.separate(i)
	}
	return outcome == rangeIsColdGet
}

// separate makes get i a job of its own. If too many jobs wait, the get fails.
func (g *coldGroup) separate(i int) {
	s, c, r := g.service, g.calls[i], g.requests[i]
	s.workers.do(c, func() { s.answerRange(c, r) })
}
