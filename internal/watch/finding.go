package watch

import (
	"errors"
	"slices"
	"strings"

	"etcd.alt/internal/mvcc"
)

// Limits of one slice: the bytes of its events, the bytes of records read, and the revisions
// read. One revision is always read completely.
const (
	sliceBytes     = 64 << 10
	sliceRead      = 2 << 20
	sliceRevisions = 4096
)

// finding is a slice of the history for some lagging watchers.
type finding struct {
	batch *batch     // set only while CatchUp runs
	list  []*watcher // the watchers in index
	index *index
	bytes int // size of the records of the events found so far, with the previous ones

	view  *mvcc.View
	from  int64
	share *share // of the stream, for this kind of slice
	ahead mvcc.HistoryAhead
	// recent is set for every second slice. See sliceStart.
	recent bool
	search search          // for the watchers in list
	wide   *wideRevisions  // of the hub
	last   map[string]past // by key, if a watcher wants previous records
}

// past is the record of a put at revision main.
type past struct {
	main   int64
	record []byte
}

// serves reports whether the slice begins early enough for w.
func (f *finding) serves(w *watcher) bool { return w.next >= f.from }

// end releases the memory of a slice: a stream that waits for room keeps none of its events, and no large agenda.
func (f *finding) end(h *Hub) {
	f.batch.reset(0)
	h.spare.Put(f.batch)
	f.batch, f.last, f.view = nil, nil, nil
	if f.search.agenda.Large() {
		f.search.agenda = mvcc.Agenda{}
	}
}

// errTooMuch means that a slice has more (event, watcher) pairs than Hub.matches allows. The next slice serves
// half as many watchers.
var errTooMuch = errors.New("watch: too many events for too many watchers")

// read reads a slice and returns the revision after it. With several watchers, it returns
// errTooMuch if the number of (event, watcher) pairs exceeds the argument most. It does not lock the hub: CatchUp
// owns lagging watchers, except for their cancellation, which read ignores.
func (f *finding) read(most int) (next int64, err error) {
	b := f.batch
	if f.index == nil {
		f.index = newIndex()
		for _, w := range f.list {
			f.index.add(w)
		}
	}
	var c *mvcc.Change
	var known bool
	visit := func(w *watcher) {
		if !f.serves(w) || !w.wants(c) {
			return
		}
		if !known {
			known = true
			b.event(c)
			b.events.last().change = nil
			f.bytes += len(c.Record)
		}
		b.add(w, c.Revision.Main)
	}
	f.ahead.Begin(f.view)
	return f.changes(func(change *mvcc.Change, groups []*group) (bool, error) {
		c, known = change, false
		for _, g := range groups {
			for _, w := range g.watchers {
				visit(w)
			}
		}
		if len(b.matches) > most && len(f.list) > 1 {
			return false, errTooMuch
		}
		err := f.complete(c, known)
		f.ahead.After(f.view, c, f.reads)
		return f.bytes < sliceBytes, err
	})
}

// reads reports whether a slice reads the record of a change of a key, and probably the previous one.
func (f *finding) reads(key string) (record, previous bool) {
	groups := f.index.groups(nil, key)
	return len(groups) > 0, slices.ContainsFunc(groups, func(g *group) bool {
		return slices.ContainsFunc(g.watchers, func(w *watcher) bool { return w.prev })
	})
}

// changes is mvcc.View.Changes for the slice. fn also gets the groups that watch the key. changes reads only the changes of watched
// keys if the index shows them, and otherwise scans the history.
func (f *finding) changes(fn func(*mvcc.Change, []*group) (more bool, _ error)) (next int64, err error) {
	var groups []*group
	s := &f.search
	if s.agenda.Covers(f.view, f.from) || f.from == lowestCursor(f.list, 0) && s.renew(f.view, f.list, f.from, f.wide.ahead(f.from)) {
		return f.view.ListedChanges(&s.agenda, f.from, sliceRead, func(c *mvcc.Change) (bool, error) {
			groups = f.index.groups(groups[:0], c.Key())
			return fn(c, groups)
		})
	}
	others := int64(0)
	watched := func(key string) bool {
		if groups = f.index.groups(groups[:0], key); len(groups) == 0 {
			others++
		}
		return len(groups) > 0
	}
	next, err = f.view.Changes(f.from, sliceRevisions, sliceRead, watched, func(c *mvcc.Change) (bool, error) { return fn(c, groups) })
	if err != nil {
		return 0, err
	}
	s.scanned(others, next-f.from)
	f.wide.note(next-1, others)
	return next, nil
}

// complete adds the previous record to the event for c, if a watcher wants that record. The
// parameter event reports whether c was just added to the batch. The first time a slice needs the
// previous record of a key, complete reads it from the store. After that, f.last tracks the puts
// of the key and supplies the record, until the key is deleted.
func (f *finding) complete(c *mvcc.Change, event bool) (err error) {
	b := f.batch
	wanted := event && b.events.last().wanted
	p, known := f.last[c.Key()]
	if wanted {
		prev := p.record
		if !known || p.main == c.Revision.Main { // all events of a revision have the record from before that revision
			if prev, err = f.view.Previous(c, b.previous[:0]); err != nil {
				return err
			}
		}
		b.complete(b.events.len()-1, c, prev)
		f.bytes += len(prev)
	}
	switch {
	case c.Tombstone:
		delete(f.last, c.Key())
	case known || wanted:
		if f.last == nil {
			f.last = map[string]past{}
		}
		f.last[strings.Clone(c.Key())] = past{c.Revision.Main, slices.Clone(c.Record)}
	}
	return nil
}
