package sim

import (
	"encoding/binary"
	"fmt"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/watch"
)

// watchStream connects a listener with a member. It is a watch.Sink with a small or a large
// buffer, and has the requests that are under way.
type watchStream struct {
	l       *listener
	h       *host
	life    uint64 // the life of the member in which the stream was opened
	cluster uint64
	stream  *watch.Stream

	user      string // of the listener
	made      uint64 // the auth revision in which the user was created; 0 until a check needed it
	withdrawn int    // watches cancelled because of permissions, before the client has received the cancellation

	budget, bytes int
	queue         []response
	ready         []func() // callbacks for when there is room
	reading       bool     // a read is scheduled
	dead          bool     // the listener has disconnected

	requests []func()
	asked    []int64 // the member's revisions at the open requests for progress

	creating []*watching         // requested watches without a response yet, in order
	watches  map[int64]*watching // those that the client knows, by ID
}

// response is an unread response, with the member's revision when it was sent.
type response struct {
	*etcdserverpb.WatchResponse
	size                int
	revision, compacted int64
}

// request sends a request to the member. Requests stay in order.
func (n *watchStream) request(do func()) {
	n.requests = append(n.requests, do)
	n.h.in(n.life, func() {
		n.h.after(20*time.Microsecond+time.Duration(n.l.c.dice.Int64N(int64(2*time.Millisecond))), n.serve)
	})
}

// serve processes the first request.
func (n *watchStream) serve() {
	if len(n.requests) == 0 || n.dead {
		return
	}
	do := n.requests[0]
	n.requests = n.requests[1:]
	do()
	n.h.catchUp()
}

// revision returns the member's revision.
func (n *watchStream) revision() int64 { return n.h.machine.View().Keys.Revision }

// Header implements watch.Sink.
func (n *watchStream) Header() watch.Header {
	return watch.Header{Cluster: n.h.data.Identity.ClusterID, Member: n.h.id, Term: n.h.core.Status().Term}
}

// Offer implements watch.Sink.
func (n *watchStream) Offer(messages []byte, count int) bool {
	if n.bytes >= n.budget {
		n.l.c.out.Watch.Full++
		return false
	}
	n.take(messages, count)
	return true
}

// Push implements watch.Sink.
func (n *watchStream) Push(message []byte) { n.take(message, 1) }

// Writable implements watch.Sink.
func (n *watchStream) Writable(ready func()) bool {
	if n.bytes <= n.budget/2 {
		return true
	}
	n.ready = append(n.ready, ready)
	return false
}

// Flush implements watch.Sink.
func (n *watchStream) Flush() {
	n.wait()
	n.h.meanwhile()
}

// End implements watch.Sink.
func (n *watchStream) End(err error) {
	n.l.c.fail(fmt.Errorf("host %d ends the stream of listener %d: %w", n.h.id, n.l.id, err))
}

// take adds messages to the unread ones.
func (n *watchStream) take(messages []byte, count int) {
	keys := n.h.machine.View().Keys
	for ; count > 0 && len(messages) > prefix; count-- {
		size := prefix + int(binary.BigEndian.Uint32(messages[1:]))
		m := &etcdserverpb.WatchResponse{}
		if err := m.UnmarshalVT(append([]byte(nil), messages[prefix:size]...)); err != nil {
			n.l.c.fail(fmt.Errorf("host %d sends listener %d what is no response: %w", n.h.id, n.l.id, err))
			return
		}
		n.bytes += size
		n.queue = append(n.queue, response{m, size, keys.Revision, keys.Compacted})
		n.checkAsked(m)
		n.checkEvents(m)
		messages = messages[size:]
	}
	if count != 0 || len(messages) != 0 {
		n.l.c.fail(fmt.Errorf("host %d offers listener %d %d messages less than it says, and %d bytes more", n.h.id, n.l.id, count, len(messages)))
	}
}

// prefix is the length of gRPC's prefix before each message.
const prefix = 5

// checkAsked checks a stream-wide progress response. The listener must have requested it, and the
// response's revision must be at least the member's revision at the oldest open request. Requests at higher revisions stay open.
func (n *watchStream) checkAsked(m *etcdserverpb.WatchResponse) {
	if m.WatchId != -1 || m.Created {
		return
	}
	if len(n.asked) == 0 {
		n.l.c.fail(fmt.Errorf("host %d tells listener %d of progress, and was not asked", n.h.id, n.l.id))
	} else if m.Header.Revision < n.asked[0] {
		n.l.c.fail(fmt.Errorf("host %d tells listener %d of progress up to %d, and was asked at %d", n.h.id, n.l.id, m.Header.Revision, n.asked[0]))
	}
	for len(n.asked) > 0 && n.asked[0] <= m.Header.Revision {
		n.asked = n.asked[1:]
	}
}

// wait schedules a read of the waiting messages.
func (n *watchStream) wait() {
	if n.reading || n.dead || len(n.queue) == 0 {
		return
	}
	n.reading = true
	n.h.after(n.l.c.readPause(), n.read)
}

// readPause returns a random pause before the next read. One in 30 lasts 3 to 25 seconds, except at the
// end of a run.
func (c *Cluster) readPause() time.Duration {
	least, most := time.Millisecond, 30*time.Millisecond
	switch n := c.dice.IntN(30); {
	case c.closing:
	case n == 0:
		least, most = 3*time.Second, 25*time.Second
	case n < 5:
		least, most = 100*time.Millisecond, 1500*time.Millisecond
	}
	return least + time.Duration(c.dice.Int64N(int64(most-least)))
}

// read reads some of the waiting messages.
func (n *watchStream) read() {
	n.reading = false
	if n.dead {
		return
	}
	some := len(n.queue)
	if n.l.c.dice.IntN(2) == 0 {
		some = 1 + n.l.c.dice.IntN(some)
	}
	n.hear(some)
	if n.bytes <= n.budget/2 {
		ready := n.ready
		n.ready = nil
		for _, do := range ready {
			do()
		}
		n.h.catchUp()
	}
	n.wait()
}

// hear processes the given number of responses from the front of the queue.
func (n *watchStream) hear(some int) {
	for range some {
		r := n.queue[0]
		n.queue = n.queue[1:]
		n.bytes -= r.size
		n.heard(r)
	}
}
