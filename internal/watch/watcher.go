package watch

import (
	"etcd.alt/internal/mvcc"
)

// Request has the parameters of a new watcher.
type Request struct {
	// Key and End are the key, or the range, as in range requests. An empty Key means the least
	// key, a zero byte. They are copied.
	Key, End []byte
	// Start is the first revision to watch; 0 for the next one.
	Start int64
	// ID is the ID of the watcher; with 0 the stream chooses one.
	ID int64
	// NoPut and NoDelete exclude events of that type.
	NoPut, NoDelete bool
	// Prev adds the previous record to each event.
	Prev bool
	// Notify requests regular progress responses.
	Notify bool
	// Fragment allows the stream to split responses.
	Fragment bool
}

// watcher is a watcher of a stream. The hub's lock guards it, except for the fields batch,
// first, last and revision. Those belong to Step while the watcher is live, and to CatchUp
// while it lags.
type watcher struct {
	stream *Stream
	id     int64
	span   span
	ranged bool

	noPut, noDelete, prev, notify, fragment bool

	live bool
	dead bool // cancelled; after a compaction or an oversized response, its ID stays in use
	told bool // it has received events since a regular progress response was last due
	// next is the next revision that the watcher needs. It gets nothing below it.
	next int64

	at    int    // index in the stream's list
	group *group // its group in the hub's index
	slot  int

	batch       uint64 // number of the last batch with events for it
	first, last int32  // its list of events in that batch
	revision    int64  // revision of its last event in that batch
}

func newWatcher(s *Stream, r Request) *watcher {
	w := &watcher{
		stream: s, id: r.ID,
		noPut: r.NoPut, noDelete: r.NoDelete, prev: r.Prev, notify: r.Notify, fragment: r.Fragment,
	}
	w.span.lo = string(r.Key)
	if len(r.Key) == 0 {
		w.span.lo = "\x00"
	}
	switch {
	case len(r.End) == 1 && r.End[0] == 0:
		w.ranged, w.span.open = true, true
	case len(r.End) > 0:
		w.ranged, w.span.hi = true, string(r.End)
	}
	return w
}

// keys returns the keys as they were in the Request.
func (w *watcher) keys() (key, end []byte) {
	switch {
	case w.span.open:
		end = []byte{0}
	case w.ranged:
		end = []byte(w.span.hi)
	}
	return []byte(w.span.lo), end
}

// empty reports whether the range of the watcher contains no key.
func (w *watcher) empty() bool { return w.ranged && !w.span.open && w.span.lo >= w.span.hi }

// wants reports whether c passes the watcher's filters and is at or after w.next. It does not check the key.
func (w *watcher) wants(c *mvcc.Change) bool {
	if c.Tombstone {
		return !w.noDelete && c.Revision.Main >= w.next
	}
	return !w.noPut && c.Revision.Main >= w.next
}

// watcherOverhead is the approximate memory use of a watcher, excluding its keys and including
// its entries in maps and lists.
const watcherOverhead = 512

// size returns the memory of a watcher.
func (w *watcher) size() int64 {
	return watcherOverhead + int64(len(w.span.lo)) + int64(len(w.span.hi))
}

// weight returns how many watchers with short keys take the same memory.
func (w *watcher) weight() int { return int(w.size() / watcherOverhead) }
