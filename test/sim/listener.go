package sim

import (
	"fmt"
	"slices"
	"time"

	"etcd.alt/internal/watch"
)

// listeners is the number of concurrent watching clients.
const listeners = 5

// mostWatches is the maximum number of watches that a listener has at the same time.
const mostWatches = 5

// listener is a watching client. It uses the same member for a while. After that, or if the
// member stops, it resumes its watches at another one.
type listener struct {
	c       *Cluster
	id      int
	stream  *watchStream // nil while it is disconnected
	until   time.Duration
	watches []*watching // in the order of their requests
	asked   int64       // the revision at which it requests progress at the end
	all     int64       // the revision of the last stream-wide progress response
	numbers int64       // watches so far
}

// watching is a watch as its client sees it, across all streams.
type watching struct {
	watch.Request
	number  int64
	refusal bool // the member must refuse it

	// next is the first revision that the client still needs, with which it resumes; 0 if
	// unknown. at is the index of the next change in the model that may belong to the watch.
	next int64
	at   int
	// partial means that the last response was a fragment. whole holds next and at from before
	// the first fragment.
	partial bool
	whole   struct {
		next int64
		at   int
	}

	id      int64 // on the present stream
	begun   bool  // it was created on the present stream
	doomed  bool  // it was created below the member's compacted revision
	ended   bool  // a compaction has cancelled it
	leaving bool  // the client has requested its cancellation
	denied  bool  // the member refuses it because of permissions
}

func (w *watching) String() string {
	s := fmt.Sprintf("watch %d of [%q, %q) from %d", w.number, w.Key, w.End, w.next)
	for _, o := range []struct {
		set  bool
		name string
	}{{w.NoPut, "no puts"}, {w.NoDelete, "no deletions"}, {w.Prev, "previous"}, {w.Notify, "progress"}, {w.Fragment, "fragments"}} {
		if o.set {
			s += ", " + o.name
		}
	}
	return s
}

// act performs the listener's next action, and schedules the one after it.
func (l *listener) act() {
	c := l.c
	most := 1500 * time.Millisecond
	if c.closing {
		most = 100 * time.Millisecond
	}
	c.clock.after(50*time.Millisecond+time.Duration(c.dice.Int64N(int64(most))), l.act)
	switch {
	case l.stream == nil:
		l.call()
	case l.stream.life != l.stream.h.life, !c.closing && c.clock.now > l.until:
		l.hangUp()
	case c.closing:
		l.close()
	default:
		l.wish()
	}
}

// Possible values for the buffer of a listener, and for the size of a fragment, in bytes.
var (
	budgets   = []int{1, 200, 1000, 8000, 1 << 18}
	fragments = []int{200, 1000, 1 << 20}
)

// call connects the listener with a member and resumes its watches.
func (l *listener) call() {
	c := l.c
	h := l.find()
	if h == nil {
		return
	}
	n := &watchStream{l: l, h: h, life: h.life, cluster: h.data.Identity.ClusterID, watches: map[int64]*watching{}, user: l.as(), budget: budgets[c.dice.IntN(len(budgets))]}
	n.stream = h.state.Watch.Open(n, fragments[c.dice.IntN(len(fragments))])
	l.stream, l.asked, l.all, l.until = n, 0, 0, c.clock.now+time.Second+time.Duration(c.dice.Int64N(int64(40*time.Second)))
	if c.dice.IntN(2) == 0 {
		l.until = mostTime // as long as the member lives
	}
	c.say("listener %d goes to host %d, which is at revision %d, with room for %d bytes", l.id, h.id, n.revision(), n.budget)
	for _, w := range l.watches {
		w.Start, w.ID = w.next, 0
		if w.next > 0 {
			c.out.Watch.Resumed++
			if w.next > n.revision()+1 {
				c.out.Watch.Behind++
			}
		}
		l.create(w)
	}
	for len(l.watches) < 2 && !c.closing {
		l.watches = append(l.watches, l.draw())
		l.create(l.watches[len(l.watches)-1])
	}
}

// find returns a serving member for the listener, or nil. Half the time it picks the serving member that
// lags most. Otherwise it picks a random member, and returns nil if that one is not serving.
func (l *listener) find() (h *host) {
	c := l.c
	if one := c.hosts[c.dice.IntN(len(c.hosts))]; one.answers() {
		h = one
	}
	if c.dice.IntN(2) == 0 {
		for _, o := range c.hosts {
			if o.answers() && (h == nil || o.machine.View().Applied < h.machine.View().Applied) {
				h = o
			}
		}
	}
	return h
}

func (h *host) answers() bool { return h.up && h.served && h.paused == 0 }

// hangUp disconnects the listener. Some messages in flight may still arrive. The member notices the
// disconnection only after a delay.
func (l *listener) hangUp() {
	n := l.stream
	n.hear(l.c.dice.IntN(len(n.queue) + 1))
	l.stream, n.dead = nil, true
	l.c.say("listener %d is without host %d", l.id, n.h.id)
	n.h.in(n.life, func() { n.h.after(l.c.randomDelay(), n.stream.Close) })
	kept := l.watches[:0]
	for _, w := range l.watches {
		if w.leaving || w.ended {
			continue
		}
		if w.partial {
			w.partial, w.next, w.at = false, w.whole.next, w.whole.at
		}
		w.begun, w.doomed = false, false
		kept = append(kept, w)
	}
	l.watches = kept
}

// wish sends a random request about half the time, and otherwise does nothing.
func (l *listener) wish() {
	switch n := l.c.dice.IntN(100); {
	case n < 20 && len(l.watches) < mostWatches:
		l.watches = append(l.watches, l.draw())
		l.create(l.watches[len(l.watches)-1])
	case n < 26:
		l.cancel()
	case n < 50:
		l.ask()
	case n < 53:
		l.create(l.drawWrong())
	}
}

// draw returns a random watch.
func (l *listener) draw() *watching {
	dice := l.c.dice
	key := func() []byte { return fmt.Appendf(nil, "k%d", dice.IntN(clientKeys)) }
	l.numbers++
	w := &watching{number: l.numbers}
	w.Prev, w.Notify, w.Fragment = dice.IntN(2) == 0, dice.IntN(2) == 0, dice.IntN(2) == 0
	switch n := dice.IntN(10); {
	case n < 4:
		w.Key = key()
	case n < 6:
		w.Key, w.End = []byte("k1"), []byte("k3")
	case n < 8:
		w.Key, w.End = []byte("k"), []byte("l")
	case n < 9:
		w.Key, w.End = key(), []byte{0}
	default:
		w.End = []byte{0}
	}
	switch dice.IntN(8) {
	case 0:
		w.NoPut = true
	case 1:
		w.NoDelete = true
	}
	newest := l.c.model.Revision
	switch dice.IntN(6) {
	case 0:
		w.Start = max(1, newest-dice.Int64N(50))
	case 1: // sometimes compacted
		w.Start = 1 + dice.Int64N(newest)
	case 2:
		w.Start = max(1, l.c.model.Compacted+dice.Int64N(3)-1)
	case 3:
		w.Start = newest + 1 + dice.Int64N(20)
	}
	if dice.IntN(4) == 0 {
		w.ID = 1000 + w.number
	}
	if w.next = w.Start; w.next > 0 {
		w.at = l.c.model.changesFrom(w.next)
	}
	return w
}

// drawWrong returns a random watch that the member must refuse.
func (l *listener) drawWrong() *watching {
	w := l.draw()
	w.refusal = true
	switch l.c.dice.IntN(3) {
	case 0:
		w.Start = -1
		return w
	case 1:
		for _, o := range l.watches {
			// With users, a revoked permission may end o and free its ID before the request arrives.
			if o.begun && !o.leaving && o.id != 0 && !hasUsers(l.c.seed) {
				w.ID = o.id
				return w
			}
		}
	}
	w.Key, w.End = []byte("k3"), []byte("k1")
	return w
}

// create requests a watch from the member.
func (l *listener) create(w *watching) {
	n := l.stream
	l.c.say("listener %d asks host %d for %v", l.id, n.h.id, w)
	r := w.Request
	n.creating = append(n.creating, w)
	w.denied = false
	n.request(func() { n.admit(w, r) })
}

// cancel picks a random watch and requests its cancellation, unless it is not created yet or already leaving.
func (l *listener) cancel() {
	if len(l.watches) == 0 {
		return
	}
	w := l.watches[l.c.dice.IntN(len(l.watches))]
	if w.begun && !w.leaving {
		l.leave(w)
	}
}

func (l *listener) leave(w *watching) {
	w.leaving = true
	n, id := l.stream, w.id
	l.c.say("listener %d asks host %d to cancel watch %d", l.id, n.h.id, w.number)
	n.request(func() { n.stream.Cancel(id) })
}

// ask requests progress of all watches of the stream.
func (l *listener) ask() {
	n := l.stream
	n.request(func() {
		n.asked = append(n.asked, n.revision())
		n.stream.Ask()
	})
}

// close sends the listener's final progress request, at the end of a run. It does so only if the
// listener has a live watch, because otherwise there may be no response.
func (l *listener) close() {
	n, newest := l.stream, l.c.model.Revision
	if l.asked == newest || n.revision() < newest || len(n.requests)+len(n.creating) > 0 {
		return
	}
	for _, w := range l.watches {
		if w.begun && !w.doomed && !w.leaving {
			l.asked = newest
			l.ask()
			return
		}
	}
}

// heardAll reports whether all listeners have got all events.
func (c *Cluster) heardAll() bool {
	for _, l := range c.listeners {
		if !l.heardAll() {
			return false
		}
	}
	return true
}

func (l *listener) heardAll() bool {
	n, m := l.stream, l.c.model
	if n == nil || n.life != n.h.life || len(n.requests)+len(n.creating)+len(n.queue) > 0 {
		return false
	}
	waits, living := false, false // waits: a watch starts at a future revision
	for _, w := range l.watches {
		switch {
		case w.leaving:
			return false
		case w.ended:
			continue
		case !w.begun, w.partial, w.coming(m) != nil:
			return false
		}
		living = true
		waits = waits || w.next > m.Revision+1
	}
	return waits || !living || l.all >= m.Revision
}

// lose removes a watch that the member has cancelled or refused. It also forgets the final progress
// request, because a stream without watches gets no response to it.
func (l *listener) lose(w *watching) {
	l.asked = 0
	l.watches = slices.DeleteFunc(l.watches, func(o *watching) bool { return o == w })
}

// state describes what a listener waits for.
func (l *listener) state() string {
	if l.stream == nil {
		return fmt.Sprintf("listener %d has no member", l.id)
	}
	n := l.stream
	s := fmt.Sprintf("listener %d at host %d (at revision %d, %+v; room for %d bytes, %d wait, %d requests, %d to be created; all was told up to %d, %d questions)",
		l.id, n.h.id, n.revision(), n.h.state.Watch.Stats(), n.budget, n.bytes, len(n.requests), len(n.creating), l.all, len(n.asked))
	for _, w := range l.watches {
		s += fmt.Sprintf(", %v (begun %v, ended %v, leaving %v)", w, w.begun, w.ended, w.leaving)
	}
	return s
}
