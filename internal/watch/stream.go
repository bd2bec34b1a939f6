package watch

import (
	"errors"
	"fmt"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/internal/mvcc"
)

// Sink receives the responses of a stream. Each message has the prefix of gRPC: a zero byte and
// four bytes of length. The sink must not keep the slices. All methods except End and Flush may
// be called under the hub's lock: they must not call the hub and must not block. End and Flush
// may wait for locks of their own.
type Sink interface {
	// Header returns the present header fields.
	Header() Header
	// Offer accepts n messages, or returns false if the buffer is too full.
	Offer(messages []byte, n int) bool
	// Push accepts a message even if the buffer is full. It is used for cancellations of watchers, and for
	// answers to the client's requests. The user of the Stream must limit these requests.
	Push(message []byte)
	// Writable reports whether there is room for many messages. If not, the sink calls ready
	// later, when there is. It must not call ready from within Writable.
	Writable(ready func()) bool
	// Flush sends the accepted messages.
	Flush()
	// End ends the client's stream with an error.
	End(err error)
}

// Stream is a set of watchers with one sink.
type Stream struct {
	h        *Hub
	sink     Sink
	fragment int
	ready    func() // puts the stream into the backlog

	// The hub's lock guards the fields from here on.
	watchers map[int64]*watcher
	all      []*watcher // the same watchers in a stable order
	nextID   int64
	closed   bool

	lagging []*watcher // watchers that lag; some may be dead
	left    int        // about the weight of the dead ones
	behind  bool       // the stream is in the backlog, in CatchUp, or waits for room
	// overtaking counts the bytes for live watchers since the lagging ones have last got a whole slice.
	overtaking int

	asked     bool          // the client waits for a progress response
	askedAt   int64         // the revision that the next progress response must reach
	askedLast int64         // the revision at the newest progress request
	ahead     int64         // a watcher's future start revision, which delays the progress response
	notifiers int           // watchers that want regular progress responses
	due       time.Duration // time of the next regular progress response
	notified  int           // while responses are due, the index in all at which they continue

	batch   uint64 // the last batch with events for this stream
	touched []*watcher

	found *finding // of the last slice; CatchUp uses its fields without the lock

	// The fields from here on belong to CatchUp, which never runs concurrently for one stream.
	shares shares
	turns  int // slices for the watchers at the front of lagging
}

// Open opens a stream. The parameter fragment is the size in bytes at which responses are split,
// for watchers that allow fragments. The caller closes the stream.
func (h *Hub) Open(sink Sink, fragment int) *Stream {
	s := &Stream{h: h, sink: sink, fragment: fragment, watchers: map[int64]*watcher{}}
	s.ready = func() { h.lagging.push(s) }
	h.mu.Lock()
	h.mu.streams.add(s)
	h.mu.Unlock()
	return s
}

// Close removes the stream and its watchers. The sink gets no more messages.
func (s *Stream) Close() {
	h := s.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	h.mu.streams.remove(s)
	h.mu.asking.remove(s)
	h.mu.notified.remove(s)
	s.lagging = nil
	h.eachLocked(&s.all, s.forgetLocked)
	s.lagging = nil
}

// Reasons for refusing a watcher. The texts are upstream's where upstream has the same error.
const (
	reasonDuplicate = "mvcc: duplicate watch ID provided on the WatchStream"
	reasonEmpty     = "mvcc: watcher range is empty"
)

// refusedID is the watcher ID in refusals, and in progress responses for the whole stream.
const refusedID = -1

// ErrRefused is returned if a watcher was refused. The client has got the reason.
var ErrRefused = errors.New("watch: refused")

// Create creates a watcher. If that is not possible, the client gets a response with the
// reason, and Create returns errs.Compacted or ErrRefused.
func (s *Stream) Create(r Request) (refused error) {
	w := newWatcher(s, r)
	s.control(func(view *mvcc.View) *control {
		if reason := s.admitLocked(w, r); reason != "" {
			refused = ErrRefused
			return &control{id: refusedID, created: true, canceled: true, reason: reason, revision: view.Revision}
		}
		answer := s.createLocked(w, r)
		if w.dead {
			refused = errs.Compacted
		}
		return answer
	})
	return refused
}

// Refuse answers a request to create a watcher that is not allowed. The client gets the reason.
func (s *Stream) Refuse(reason string) {
	s.control(func(view *mvcc.View) *control {
		return &control{id: refusedID, created: true, canceled: true, reason: reason, revision: view.Revision}
	})
}

// Cancel cancels a watcher. It ignores an unknown ID.
func (s *Stream) Cancel(id int64) {
	s.control(func(view *mvcc.View) *control {
		w := s.watchers[id]
		if w == nil {
			return nil
		}
		s.forgetLocked(w)
		s.ahead = 0
		return &control{id: id, canceled: true, revision: view.Revision}
	})
}

// Review cancels the watchers for which verdict returns a reason, and sends the reason to the
// client. After Review returns, these watchers get no more events, not even those of earlier
// revisions. verdict is called under the hub's lock, with keys as in Request, and must not keep
// them. No watcher may be created on the stream meanwhile.
func (s *Stream) Review(verdict func(key, end []byte) (reason string)) {
	s.control(func(view *mvcc.View) *control {
		s.h.eachLocked(&s.all, func(w *watcher) {
			if w.dead || s.closed {
				return
			}
			if reason := verdict(w.keys()); reason != "" {
				s.forgetLocked(w)
				s.ahead = 0
				s.pushLocked(&control{id: w.id, canceled: true, reason: reason, revision: view.Revision})
			}
		})
		return nil
	})
}

// Living reports whether the stream has a watcher that has not ended.
func (s *Stream) Living() bool {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	return s.livingLocked()
}

// Ask requests a progress response. It is sent when all watchers of the stream have reached the
// present revision. A stream without watchers gets none. A request never delays the response to an earlier one.
// Requests that this response does not cover share the next one.
func (s *Stream) Ask() {
	s.control(func(view *mvcc.View) *control {
		if s.livingLocked() {
			if !s.asked {
				s.asked, s.askedAt = true, view.Revision
			}
			s.askedLast = view.Revision
			s.h.mu.asking.add(s)
		}
		return nil
	})
}

// control answers a request of the client, and then a pending request for progress.
func (s *Stream) control(answer func(view *mvcc.View) *control) {
	h := s.h
	h.mu.Lock()
	if s.closed {
		h.mu.Unlock()
		return
	}
	if c := answer(h.o.View()); c != nil {
		s.pushLocked(c)
	}
	s.answerLocked()
	h.mu.Unlock()
	s.sink.Flush()
}

func (s *Stream) pushLocked(c *control) { s.sink.Push(c.appendTo(nil, s.sink.Header())) }

// admitLocked returns the reason to refuse a watcher, or "".
func (s *Stream) admitLocked(w *watcher, r Request) string {
	h := s.h
	switch {
	case w.empty():
		return reasonEmpty
	case r.Start < 0:
		return errs.Compacted.Error()
	case r.ID != 0 && s.watchers[r.ID] != nil:
		return reasonDuplicate
	case h.mu.watchers >= h.o.Watchers:
		return fmt.Sprintf("etcdserver: this member has %d watchers, and takes no more", h.mu.watchers)
	case h.mu.bytes+w.size() > h.o.WatcherBytes:
		return fmt.Sprintf("etcdserver: the watchers of this member take %d bytes, and there is no room for more", h.mu.bytes)
	}
	return ""
}

// createLocked creates a watcher that was admitted.
func (s *Stream) createLocked(w *watcher, r Request) *control {
	h := s.h
	if h.mu.watchers == 0 {
		// Changes from here on go to the inbox; the view has all earlier ones.
		h.active.Store(true)
		h.arriveLocked(h.o.View().Revision)
	}
	view := h.o.View()
	if w.id == 0 {
		for s.watchers[s.nextID] != nil {
			s.nextID++
		}
		w.id = s.nextID
		s.nextID++
	}
	s.watchers[w.id], w.at = w, len(s.all)
	s.all = append(s.all, w)
	h.mu.watchers++
	h.mu.bytes += w.size()
	created := &control{id: w.id, created: true, revision: view.Revision}
	if r.Start > 0 && r.Start < view.Compacted {
		w.dead = true
		s.pushLocked(created)
		return &control{id: w.id, canceled: true, compacted: view.Compacted}
	}
	if w.next = r.Start; w.next == 0 {
		w.next = view.Revision + 1
	}
	h.mu.index.place(w)
	if w.notify {
		s.notifiers++
		h.mu.notified.add(s)
	}
	if w.live = w.next > h.mu.ahead; !w.live {
		h.mu.slow++
		s.lagging = append(s.lagging, w)
		s.scheduleLocked()
	}
	return created
}

// endLocked ends a watcher. Its ID remains in use.
func (s *Stream) endLocked(w *watcher) {
	h := s.h
	w.dead = true
	h.mu.index.remove(w)
	if !w.live {
		h.mu.slow--
	}
	if w.notify {
		if s.notifiers--; s.notifiers == 0 {
			h.mu.notified.remove(s)
			s.due, s.notified = 0, 0
		}
	}
}

// forgetLocked ends a watcher and frees its ID.
func (s *Stream) forgetLocked(w *watcher) {
	h := s.h
	if !w.dead {
		s.endLocked(w)
		if !w.live {
			s.leaveLaggingLocked(w)
		}
	}
	delete(s.watchers, w.id)
	end := len(s.all) - 1
	s.all[w.at] = s.all[end]
	s.all[w.at].at = w.at
	s.all[end] = nil
	s.all = s.all[:end]
	h.mu.bytes -= w.size()
	if h.mu.watchers--; h.mu.watchers == 0 {
		h.active.Store(false)
	}
}

// The list of lagging watchers is rebuilt when the weight of its cancelled watchers exceeds both fewLeft and
// half of its length. CatchUp removes them, too, but a long time may pass before it runs.
const fewLeft = 64

// leaveLaggingLocked counts a lagging watcher that was cancelled. If s.lagging has too many of them (see
// fewLeft), it is replaced by a list without them.
func (s *Stream) leaveLaggingLocked(cancelled *watcher) {
	if s.left += cancelled.weight(); s.left > max(fewLeft, len(s.lagging)/2) {
		var kept []*watcher
		for _, w := range s.lagging {
			if !w.dead {
				kept = append(kept, w)
			}
		}
		s.lagging, s.left, s.found = kept, 0, nil
	}
}

// livingLocked reports whether the stream has a watcher that was not cancelled.
func (s *Stream) livingLocked() bool {
	for _, w := range s.all {
		if !w.dead {
			return true
		}
	}
	return false
}

// lagLocked makes all live watchers lag.
func (s *Stream) lagLocked() {
	s.h.eachLocked(&s.all, s.dropBackLocked)
	s.scheduleLocked()
}

// lagUnservedLocked makes those watchers lag that have not got their events of the batch, which ends at revision to. The others
// stay live, so that a compaction does not cancel a quiet watcher beside a busy one.
func (s *Stream) lagUnservedLocked(to int64) {
	for _, w := range s.touched {
		if w.next <= to {
			s.dropBackLocked(w)
		}
	}
	s.scheduleLocked()
}

// dropBackLocked makes a watcher lag, if it is live. The caller must schedule the stream.
func (s *Stream) dropBackLocked(w *watcher) {
	if w.live && !w.dead && !s.closed {
		w.live = false
		w.next = max(w.next, s.h.mu.position+1)
		s.lagging = append(s.lagging, w)
		s.h.mu.slow++
	}
}

// mostOvertaking limits Stream.overtaking.
const mostOvertaking = 1 << 20

// starvingLocked reports whether the live watchers must leave the sink to the lagging ones. A slice needs more room
// than a live response, so it might never get any from a client that just keeps up.
func (s *Stream) starvingLocked() bool { return s.behind && s.overtaking > mostOvertaking }

// scheduleLocked puts the stream into the backlog if watchers lag.
func (s *Stream) scheduleLocked() {
	if !s.closed && !s.behind && len(s.lagging) > 0 {
		s.behind, s.overtaking = true, 0
		s.h.lagging.push(s)
	}
}

// answerLocked sends the requested progress response if all watchers have reached the revision at which it was
// requested. It reports whether it sent the response.
func (s *Stream) answerLocked() bool {
	h := s.h
	at := h.mu.position
	if !s.asked || h.mu.ahead != at || at < s.askedAt || at+1 < s.ahead || len(s.lagging) > 0 {
		return false
	}
	living := false
	for _, w := range s.all {
		switch {
		case w.dead:
			continue
		case w.next > at+1:
			// A client resumes after the revision of a progress response. So the response must
			// not cover a watcher that begins later.
			s.ahead = w.next
			return false
		case !w.live:
			return false
		}
		living = true
	}
	s.asked, s.askedAt, s.ahead = living && at < s.askedLast, s.askedLast, 0
	if !s.asked {
		h.mu.asking.remove(s)
	}
	if living {
		s.pushLocked(&control{id: refusedID, revision: at})
	}
	return living
}

// notifyLocked sends progress responses to the watchers that want them regularly. If the sink is full, it returns false,
// and the next call continues with the remaining watchers.
func (s *Stream) notifyLocked() (done bool) {
	header, at := s.sink.Header(), s.h.mu.position
	for ; s.notified < len(s.all); s.notified++ {
		switch w := s.all[s.notified]; {
		case !w.notify || w.dead:
		case w.told:
			w.told = false
		case w.live && w.next <= at+1:
			c := control{id: w.id, revision: at}
			if !s.sink.Offer(c.appendTo(nil, header), 1) {
				return false
			}
		}
	}
	s.notified = 0
	return true
}
