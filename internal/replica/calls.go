package replica

import (
	"slices"
	"sync"
	"sync/atomic"
)

// calls has the callers of pending proposals by request ID. Only the goroutine that removes a
// call answers it, so each call gets one answer.
type calls struct {
	mu struct {
		sync.Mutex
		byID map[uint64]Caller
		// queue has the IDs in the order of their arrival, with their deadlines.
		queue []expiry
	}
	failed atomic.Uint64 // see Core.Proposals
}

type expiry struct {
	id       uint64
	deadline int64 // see inbox.elapsed
}

func newCalls() *calls {
	c := &calls{}
	c.mu.byID = map[uint64]Caller{}
	return c
}

func (c *calls) add(proposals []proposal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range proposals {
		c.mu.byID[p.id] = p.caller
		c.mu.queue = append(c.mu.queue, expiry{p.id, p.deadline})
	}
}

// has reports whether a caller waits for id.
func (c *calls) has(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.mu.byID[id]
	return ok
}

// len returns the number of callers that wait.
func (c *calls) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.byID)
}

// abort counts a proposal as failed, and answers its caller with err. The caller must not be among the calls any more.
func (c *calls) abort(caller Caller, err error) {
	c.failed.Add(1)
	caller.Done(nil, err)
}

// take removes and returns the caller of id, nil for none.
func (c *calls) take(id uint64) Caller {
	c.mu.Lock()
	defer c.mu.Unlock()
	caller := c.mu.byID[id]
	delete(c.mu.byID, id)
	return caller
}

// expire answers the calls that have timed out. The callback why maps a call's deadline to its error.
func (c *calls) expire(elapsed int64, why func(deadline int64) error) {
	type lateCall struct {
		caller   Caller
		deadline int64
	}
	var late []lateCall
	c.mu.Lock()
	n := 0
	for ; n < len(c.mu.queue); n++ {
		e := c.mu.queue[n]
		caller, waiting := c.mu.byID[e.id]
		if waiting && e.deadline > elapsed {
			break
		}
		if waiting {
			delete(c.mu.byID, e.id)
			late = append(late, lateCall{caller, e.deadline})
		}
	}
	rest := copy(c.mu.queue, c.mu.queue[n:])
	c.mu.queue = c.mu.queue[:rest]
	c.mu.Unlock()
	for _, l := range late {
		c.abort(l.caller, why(l.deadline))
	}
}

// failUpTo answers the waiting callers with err, up to the proposal last in the order of their arrival. If the queue
// does not have that proposal, all earlier ones are answered already.
func (c *calls) failUpTo(last uint64, err error) {
	c.mu.Lock()
	n := slices.IndexFunc(c.mu.queue, func(e expiry) bool { return e.id == last }) + 1
	failed := slices.Clone(c.mu.queue[:n])
	c.mu.Unlock()
	for _, e := range failed {
		if caller := c.take(e.id); caller != nil {
			c.abort(caller, err)
		}
	}
}

// fail answers all waiting callers with err, in the order of their arrival.
func (c *calls) fail(err error) {
	c.mu.Lock()
	byID, queue := c.mu.byID, c.mu.queue
	c.mu.byID, c.mu.queue = map[uint64]Caller{}, nil
	c.mu.Unlock()
	for _, e := range queue {
		if caller, waiting := byID[e.id]; waiting {
			delete(byID, e.id)
			c.abort(caller, err)
		}
	}
}
