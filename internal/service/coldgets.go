package service

import (
	"sync"
	"sync/atomic"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

// A get is cold if its small record is only on the disk. The attempt to read the record from memory has made
// the disk begin to read it. So one worker can wait for a group of cold gets, and send their replies together.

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
	g.service.workers.doJob(job{call: g.calls[0], others: g.calls[1:], run: g.answer})
}

// answer waits for the record that was requested last. By then the others are usually in memory. If one is not, its get
// becomes a job of its own, so that the reads do not wait for each other. A call that has ended is not read.
func (g *coldGroup) answer() {
	s, last := g.service, len(g.calls)-1
	began := g.calls[last].Now()
	s.answerRange(g.calls[last], g.requests[last])
	var answered rpc.Batch
	answered.Add(g.calls[last])
	for i, c := range g.calls[:last] {
		if r := g.requests[i]; c.Finished() || s.tryRange(c, r, true, began) != rangeHandled {
			s.workers.enqueue(c, func() { s.answerRange(c, r) })
		} else {
			answered.Add(c)
		}
	}
	answered.Flush()
}
