package watch

import (
	"errors"
	"fmt"
	"slices"

	"etcd.alt/api/errs"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
)

// A watcher lags if it has not got all events up to the newest revision: it began at an older one, or
// its client was too slow. w.next is the next revision that it needs. Each CatchUp of its stream has
// these steps:
//
//   - plan: a watcher that has caught up is live again. One below the compacted revision is cancelled. The slice
//     usually begins at the lowest w.next (share.go).
//   - read: it reads a slice of the history from the store (finding.go).
//   - tell: it sends the events, as far as the client has room, and advances w.next.

// Next runs CatchUp for the first stream of the backlog, and reports whether there was one.
func (h *Hub) Next() bool {
	s := h.lagging.pop(false)
	if s != nil {
		h.CatchUp(s)
	}
	return s != nil
}

// CatchUp sends a slice of the history to the lagging watchers of s. Afterwards s is in the backlog again, waits
// for room in its sink, has no lagging watchers left, or has ended.
//
// If the slice reaches the newest revision, CatchUp plans again at once. After a turn of all other streams, there would be
// new writes, so with many lagging streams none would become live.
func (h *Hub) CatchUp(s *Stream) {
	for range closeSlices {
		if !s.sink.Writable(s.ready) {
			return
		}
		f, more := s.plan()
		s.sink.Flush()
		if f == nil {
			if more {
				break
			}
			return
		}
		newest, open := h.slice(s, f)
		f.end(h)
		if !open {
			return
		}
		if !newest {
			break
		}
	}
	h.lagging.push(s) // from here on another goroutine may process the stream
}

// closeSlices limits the slices of one CatchUp.
const closeSlices = 4

// slice reads a slice and offers its events. newest means that the slice has reached the revision of its view. open is false if the
// stream has ended.
func (h *Hub) slice(s *Stream, f *finding) (newest, open bool) {
	next, err := f.read(h.matches)
	switch {
	case errors.Is(err, errs.Compacted), errors.Is(err, store.ErrReplaced), errors.Is(err, mvcc.ErrStale):
		// The next attempt uses a newer view.
	case errors.Is(err, errTooMuch):
		*f.share = share(max(1, len(f.list)/2))
	case err != nil:
		s.sink.End(err) // s.behind stays set, so that no other goroutine uses s.found
		return false, false
	default:
		f.share.adapt(f, s.tell(f, next))
		s.sink.Flush()
		f.recent = !f.recent
		newest = next > f.view.Revision
	}
	return newest, true
}

// plan selects the watchers and the revision to read from. It returns nil if there is nothing
// to read now; more means that the caller should call again.
func (s *Stream) plan() (f *finding, more bool) {
	h := s.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		s.found = nil
		return nil, false
	}
	view := h.o.View()
	n := min(len(s.lagging), mostServed)
	served := s.lagging[:n]
	kept, full := served[:0], false
	for _, w := range served {
		switch {
		case w.dead:
			s.left = max(s.left-w.weight(), 0)
			continue
		case w.next < view.Compacted && !full:
			c := control{id: w.id, canceled: true, compacted: view.Compacted}
			if s.sink.Offer(c.appendTo(nil, s.sink.Header()), 1) {
				s.endLocked(w)
				continue
			}
			full = true
		case w.next > h.mu.ahead:
			w.live = true
			h.mu.slow--
			continue
		}
		kept = append(kept, w)
	}
	gone := n - len(kept)
	if gone > 0 && s.found != nil { // the next slice may be far off, and Stream.left does not count these watchers
		s.found.list, s.found.index = nil, nil
	}
	copy(served[gone:], kept)
	clear(served[:gone])
	s.lagging = s.lagging[gone:]
	kept = s.lagging[:len(kept)]
	switch {
	case full:
		return nil, true
	case len(s.lagging) == 0:
		s.lagging, s.left, s.found, s.behind, s.shares, s.turns = nil, 0, nil, false, shares{}, 0
		s.answerLocked()
		return nil, false
	case len(kept) == 0:
		s.turns = 0
		return nil, true
	case s.turns >= mostTurns && len(kept) < len(s.lagging): // the other watchers are next
		s.lagging, s.turns = append(s.lagging[len(kept):], kept...), 0
		clear(kept)
		return nil, true
	}
	s.turns++
	return s.findingLocked(view, kept), false
}

// findingLocked prepares a slice for some or all of these watchers. If the previous slice had the same ones, it keeps their index.
func (s *Stream) findingLocked(view *mvcc.View, lagging []*watcher) *finding {
	h := s.h
	if s.found == nil {
		s.found = &finding{wide: &h.wide}
	}
	f := s.found
	f.view, f.from, f.bytes = view, sliceStart(lagging, view.Revision, f.recent), 0
	f.share = s.shares.of(lagging, f.from)
	served := f.share.pick(lagging, f.from)
	// Cancelled watchers must leave the list, or their events would count against the limits of the slice.
	if !slices.Equal(f.list, served) {
		f.list, f.index, f.search = slices.Clone(served), nil, search{credit: searchSteps}
	}
	h.mu.batches++
	if f.batch, _ = h.spare.Get().(*batch); f.batch == nil {
		f.batch = &batch{}
	}
	f.batch.reset(h.mu.batches)
	return f
}

// tell offers the responses of the slice while the sink has room, and advances the watchers. It returns the number of watchers
// for which there was no room.
func (s *Stream) tell(f *finding, next int64) (unserved int) {
	h, b := s.h, f.batch
	// Clients resume after the revision in the header, so it must not be ahead of the slice.
	header, reached := s.sink.Header(), min(next-1, f.view.Revision)
	h.mu.Lock()
	for _, w := range f.list {
		if f.serves(w) && w.batch != b.number {
			w.next = max(w.next, next)
		}
	}
	h.mu.Unlock()
	for left := s.withinReach(b); len(left) > 0; {
		n, messages, events := 0, 0, 0
		b.out = b.out[:0]
		for n < len(left) && (n == 0 || len(b.out) < h.chunk) {
			w := left[n]
			var m, e int
			b.out, m, e = b.appendResponse(b.out, w, header, reached, b.size(w), s.fragment)
			messages, events, n = messages+m, events+e, n+1
		}
		switch s.offer(b.out, messages, left[:n], next) {
		case full:
			return len(left)
		case taken:
			h.events.Add(uint64(events))
			left = left[n:]
		case stale:
			left = s.living(left)
		}
	}
	h.mu.Lock()
	s.overtaking = 0
	h.mu.Unlock()
	return 0
}

// withinReach cancels a watcher of the batch if it does not allow fragments and its events exceed Hub.largest
// bytes. It returns the other watchers of the batch.
func (s *Stream) withinReach(b *batch) []*watcher {
	if b.bytes <= s.h.largest {
		return b.watchers
	}
	kept := b.watchers[:0]
	for _, w := range b.watchers {
		if w.fragment || b.size(w) <= s.h.largest {
			kept = append(kept, w)
			continue
		}
		s.h.mu.Lock()
		if !w.dead {
			reason := fmt.Sprintf("etcdserver: the events up to revision %d are larger than a message can be; watch with fragments", w.revision)
			s.pushLocked(&control{id: w.id, canceled: true, reason: reason, revision: s.h.mu.position})
			s.endLocked(w)
		}
		s.h.mu.Unlock()
	}
	return kept
}

// offered is the result of an offer.
type offered int

const (
	taken offered = iota
	full
	stale // one of the watchers was cancelled
)

func (s *Stream) offer(out []byte, messages int, to []*watcher, next int64) offered {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	for _, w := range to {
		if w.dead {
			return stale
		}
	}
	if s.closed || !s.sink.Offer(out, messages) {
		return full
	}
	for _, w := range to {
		w.next, w.told = next, true
	}
	return taken
}

// living returns the watchers that were not cancelled.
func (s *Stream) living(list []*watcher) (alive []*watcher) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	for _, w := range list {
		if !w.dead {
			alive = append(alive, w)
		}
	}
	return alive
}
