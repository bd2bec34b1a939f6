package watch

import (
	"etcd.alt/internal/mvcc"
)

// batch is a set of events that are delivered together, with the list of events for each
// watcher. It is reused.
type batch struct {
	number   uint64
	events   eventList
	matches  []match // the watchers' lists of events, linked by next
	watchers []*watcher
	streams  []*Stream       // the streams of the watchers; CatchUp does not use it
	arena    []byte          // the newest chunk of the encoded events
	bytes    int             // the size of all encoded events
	out      []byte          // the encoded responses; only CatchUp uses it
	previous [stepBytes]byte // room for the read of one previous record
	// incomplete means that some wanted events lack their previous record.
	incomplete bool
}

// match is an element of a watcher's list of events.
type match struct{ event, next int32 }

const (
	// keepArena is the largest arena that is kept for the next batch.
	keepArena = 1 << 20
	// maxArena is the largest arena, unless one event needs more.
	maxArena = 8 << 20
)

func (b *batch) reset(number uint64) {
	b.number, b.bytes, b.incomplete = number, 0, false
	b.release()
}

// release drops the events and their watchers, and the buffers if they are large.
func (b *batch) release() {
	b.events.reset()
	clear(b.watchers)
	clear(b.streams)
	b.matches, b.watchers, b.streams, b.arena = b.matches[:0], b.watchers[:0], b.streams[:0], b.arena[:0]
	if cap(b.arena)+cap(b.out)+8*cap(b.matches) > keepArena {
		b.events, b.matches, b.watchers, b.streams, b.arena, b.out = eventList{}, nil, nil, nil, nil, nil
	}
}

// event adds a change as the last event.
func (b *batch) event(c *mvcc.Change) {
	b.events.push(event{change: c, plain: b.encode(c, nil)})
}

// encode returns an event in the arena. A full arena is followed by a new one. It is not copied, because the earlier events
// keep it in memory.
func (b *batch) encode(c *mvcc.Change, prev []byte) []byte {
	if most := len(c.Record) + len(prev) + maxEventOverhead; most > cap(b.arena)-len(b.arena) {
		b.arena = make([]byte, 0, max(most, min(b.bytes+b.bytes/4+most, maxArena)))
	}
	start := len(b.arena)
	b.arena = appendEvent(b.arena, c, prev)
	b.bytes += len(b.arena) - start
	return b.arena[start:len(b.arena):len(b.arena)]
}

// complete adds the previous record to event i.
func (b *batch) complete(i int, c *mvcc.Change, prev []byte) {
	e := b.events.at(i)
	if e.full = e.plain; prev != nil {
		e.full = b.encode(c, prev)
	}
}

// add adds the last event to the list of w. It reports whether that is the watcher's first
// event of the batch.
func (b *batch) add(w *watcher, revision int64) (first bool) {
	i := int32(len(b.matches))
	at := int32(b.events.len() - 1)
	b.matches = append(b.matches, match{event: at, next: -1})
	e := b.events.last()
	e.wanted = e.wanted || w.prev
	w.revision = revision
	if w.batch == b.number {
		b.matches[w.last].next = i
		w.last = i
		return false
	}
	w.batch, w.first, w.last = b.number, i, i
	b.watchers = append(b.watchers, w)
	return true
}

// has reports whether the last event is already in the list of w.
func (b *batch) has(w *watcher) bool {
	return w.batch == b.number && int(b.matches[w.last].event) == b.events.len()-1
}

// of returns event i as it is encoded for w.
func (b *batch) of(w *watcher, i int32) []byte {
	if w.prev {
		return b.events.at(int(i)).full
	}
	return b.events.at(int(i)).plain
}

// size returns the bytes of a watcher's events.
func (b *batch) size(w *watcher) (n int) {
	for m := w.first; m >= 0; m = b.matches[m].next {
		n += len(b.of(w, b.matches[m].event))
	}
	return n
}

// appendResponse appends a watcher's events as one response. If the watcher allows fragments
// and the response is larger than fragment, it becomes several messages. appendResponse returns
// the number of messages and events.
func (b *batch) appendResponse(to []byte, w *watcher, h Header, revision int64, size, fragment int) (out []byte, messages, events int) {
	split := w.fragment && size+maxResponseOverhead >= fragment
	most := size + maxResponseOverhead
	if split { // two neighbouring fragments have about fragment bytes or more
		most += (2*size/max(fragment, maxResponseOverhead) + 1) * maxResponseOverhead
	}
	if most > keepArena && most > cap(to)-len(to) { // append would copy it many times
		to = append(make([]byte, 0, len(to)+most), to...)
	}
	start := len(to)
	to = begin(to, h, revision, w.id)
	mark := len(to) // the place of the field "fragment", if the response is split
	pieces := 0
	for m := w.first; m >= 0; m = b.matches[m].next {
		e := b.of(w, b.matches[m].event)
		if split && pieces > 0 && len(to)-start-prefixBytes+2+len(e) >= fragment {
			to = append(to, 0, 0)
			copy(to[mark+2:], to[mark:])
			to[mark], to[mark+1] = byte(fieldFragment<<3), 1
			to = end(to, start)
			start, pieces, messages = len(to), 0, messages+1
			to = begin(to, h, revision, w.id)
			mark = len(to)
		}
		to = append(to, e...)
		pieces++
		events++
	}
	return end(to, start), messages + 1, events
}
