package watch

import "etcd.alt/internal/mvcc"

// event is an encoded event, with and without the previous record.
type event struct {
	change *mvcc.Change // nil in the batches of CatchUp
	plain  []byte
	full   []byte // nil if no watcher wants the previous record
	wanted bool   // a watcher wants the previous record
}

// chunkEvents is the number of events in a full chunk of an eventList.
const chunkEvents = 1 << 12

// eventList is a list of events in chunks. One revision may have millions of events, and the growth of one slice for
// them would allocate five times their size.
type eventList struct {
	full   [][]event
	newest []event // not empty, unless the list is
}

func (l *eventList) len() int { return len(l.full)*chunkEvents + len(l.newest) }

// at returns event i. The pointer is valid until the list changes.
func (l *eventList) at(i int) *event {
	if inFull := len(l.full) * chunkEvents; i >= inFull {
		return &l.newest[i-inFull]
	}
	return &l.full[i/chunkEvents][i%chunkEvents]
}

// last is like at, for the newest event.
func (l *eventList) last() *event { return &l.newest[len(l.newest)-1] }

func (l *eventList) push(e event) {
	if len(l.newest) == chunkEvents {
		l.full, l.newest = append(l.full, l.newest), make([]event, 0, chunkEvents)
	}
	l.newest = append(l.newest, e)
}

// reset empties the list, and keeps the memory of one chunk.
func (l *eventList) reset() {
	clear(l.newest)
	l.full, l.newest = nil, l.newest[:0]
}
