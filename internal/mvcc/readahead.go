package mvcc

import (
	"slices"
	"sync/atomic"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
)

// ReadAhead serves a loop that reads records one after the other. When a read has waited for the disk, it requests the records of
// the next steps together: a disk serves many requests at once in little more time than one. While all records are in memory, a
// step costs one atomic load.
//
// A request is only a hint to the kernel, and changes no result. The zero ReadAhead requests nothing. A ReadAhead belongs to one goroutine.
type ReadAhead struct {
	store *store.Store
	waits uint64 // store.Waits at the last request
	next  int    // the first step that was not requested

	updateReads *atomic.Uint64 // Keyspace.updateReads if the loop belongs to the Update, else nil
}

// ReadAhead returns a ReadAhead for a loop that begins now.
func (v *View) ReadAhead() ReadAhead { return v.keyspace.readAhead(v.unpublished) }

// ReadAhead is like View.ReadAhead. Its requests count for RunningRead.
func (u *Update) ReadAhead() ReadAhead { return u.keyspace.readAhead(true) }

func (k *Keyspace) readAhead(forUpdate bool) ReadAhead {
	a := ReadAhead{store: k.store, waits: k.store.Waits()}
	if forUpdate {
		a.updateReads = &k.updateReads
	}
	return a
}

// Before is called before step i of n. If a request is due, it calls add for the steps from i on until the window is
// full. It may wait for room in the queue of the disk.
func (a *ReadAhead) Before(i, n int, add func(w *Window, step int)) {
	if i < a.next || !a.waited() {
		return
	}
	var w Window
	for a.next = i; a.next < n && !w.full(); a.next++ {
		add(&w, a.next)
	}
	a.request(&w)
}

func (a *ReadAhead) request(w *Window) {
	if a.updateReads != nil {
		a.updateReads.Add(1)
		defer a.updateReads.Add(1)
	}
	w.request(a.store)
}

// waited reports whether a read has waited for the disk since the last call. That read may belong to another goroutine.
func (a *ReadAhead) waited() bool {
	if a.store == nil {
		return false
	}
	before := a.waits
	a.waits = a.store.Waits()
	return a.waits != before
}

// Limits of a Window. More requests at once would delay the syncs of the raft log.
const (
	windowRecords = 128
	windowBytes   = 1 << 20
	windowVisits  = 1024 // including records that are cached
)

// Window collects the records that are requested from the disk together. A full Window ignores further records.
type Window struct {
	records       []store.Wanted
	bytes, visits int
}

// AddKey adds the record of a key in a view.
func (w *Window) AddKey(v *View, key []byte) { w.add(v.get(view(key), v.Revision)) }

// AddRange adds the records that View.Read would read at once, and subtracts them from room.
func (w *Window) AddRange(v *View, r *etcdserverpb.RangeRequest, room *Room) {
	if _, err := v.At(r.Revision); err != nil || w.full() || !v.Fits(r, room) {
		return
	}
	collect := func(ver *version) ([]byte, error) {
		w.add(ver)
		return []byte{}, nil
	}
	_, _, _ = v.read(r, collect, ReadAhead{}) // the later read reports errors
}

// add adds the record of a version, unless that is nil or cached. It reports whether the window has room for more.
func (w *Window) add(v *version) bool {
	if v != nil && v.cached.Load() == nil {
		w.addRecord(v.record())
	}
	w.visits++
	return !w.full()
}

func (w *Window) addRecord(r store.Wanted) {
	if !w.full() {
		w.records, w.bytes = append(w.records, r), w.bytes+r.Size
	}
}

func (w *Window) full() bool {
	return len(w.records) >= windowRecords || w.bytes >= windowBytes || w.visits >= windowVisits
}

func (w *Window) request(s *store.Store) {
	slices.SortFunc(w.records, byRevision)
	s.Prefetch(w.records...)
}

func byRevision(a, b store.Wanted) int { return a.Revision.Compare(b.Revision) }

// chain has the listings of one answer.
type chain struct {
	listings []*Listing
	ahead    ReadAhead
}

// Chain makes the measured listings of one answer read ahead for each other. A listing requests its own records together, but
// a transaction may have a listing for each key. The caller must read them in order, one at a time.
func Chain(listings []*Listing) {
	if len(listings) < 2 {
		return
	}
	c := &chain{listings, listings[0].view.ReadAhead()}
	for i, l := range listings {
		l.chain, l.next = c, i+1
	}
}

// beginRead is called before a listing reads records. A pinned listing has its turn by then.
func (l *Listing) beginRead() {
	if l.turn != nil {
		l.turn()
	}
	if c := l.chain; c != nil {
		c.ahead.Before(l.next, len(c.listings), func(w *Window, step int) { w.addListing(c.listings[step], 0, "", windowVisits) })
	}
}

// addListing adds up to most records of a listing, after its first n. If n > 0, last is the key of the last of these. It returns
// how many records it has passed, including cached ones.
func (w *Window) addListing(l *Listing, n int, last string, most int) (passed int) {
	left := min(most, l.Records()-n)
	if l.request.KeysOnly || left <= 0 {
		return 0
	}
	add := func(f found) bool {
		passed++
		return (f.kv != nil || w.add(f.version)) && passed < left
	}
	if !l.walked {
		slices.Values(l.list[n:])(add)
		return passed
	}
	rest := l.span
	if n > 0 {
		rest.lo = last + "\x00"
	}
	l.view.eachLive(rest, l.revision, add)
	return passed
}

// HistoryAhead is like ReadAhead, for successive calls of View.Changes and View.Previous. The zero value is ready for use.
type HistoryAhead struct {
	waits    uint64
	from, to store.Revision // the first and the last change of the last request
}

// Begin is called before a series of reads. Earlier waits for the disk then cause no request.
func (a *HistoryAhead) Begin(v *View) { a.waits = v.keyspace.store.Waits() }

// mostUnwanted is the number of successive unwanted changes that ends a window. A longer search would cost more than a read from a fast disk.
const mostUnwanted = 256

// After is called when the records for c are read. If a request is due, it calls wanted for the next changes. wanted reports
// whether the caller will read the record of a change, and the previous one. It must not keep the key.
func (a *HistoryAhead) After(v *View, c *Change, wanted func(key string) (record, previous bool)) {
	s := v.keyspace.store
	if s.Waits() == a.waits || c.Revision.Compare(a.from) >= 0 && c.Revision.Compare(a.to) < 0 {
		return
	}
	a.waits, a.from, a.to = s.Waits(), c.Revision, c.Revision
	entries := s.Entries(store.Revision{Main: c.Revision.Main, Sub: c.Revision.Sub + 1}, store.Revision{Main: v.Revision + 1})
	var w Window
	for unwanted := 0; unwanted < mostUnwanted && !w.full() && entries.Next(); unwanted++ {
		key, size, err := changeAt(entries)
		if err != nil {
			break
		}
		a.to = entries.Revision()
		record, previous := wanted(view(key))
		if !record {
			continue
		}
		if unwanted = 0; size > 0 {
			w.addRecord(store.Wanted{Revision: a.to, Size: size})
		}
		var old *version
		if previous {
			old = v.get(view(key), a.to.Main-1)
		}
		w.add(old)
	}
	_ = entries.Close() // the later read reports errors
	w.request(s)
}
