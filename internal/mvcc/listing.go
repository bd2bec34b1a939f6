package mvcc

import (
	"math"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// maxPins limits how many readers may delay the sweep at the same time. That also bounds their memory, since
// each keeps one portion. The pins of Hold count towards maxPins, but are never refused. maxHeavy limits the
// readers that keep more: sorted or filtered lists, and lists with large portions.
const (
	maxPins  = 1024
	maxHeavy = 64
)

// pins has the revisions that slow readers need. The sweep does not go past the oldest one. A pin delays only
// the sweep, not the compaction itself.
type pins struct {
	mu struct {
		sync.Mutex
		at    map[*pin]struct{}
		heavy int // the number of heavy pins in at
	}
}

// pin keeps the sweep from going past the revision of one reader.
type pin struct {
	revision int64
	heavy    bool
}

// add pins a revision. It returns nil if there are too many pins.
func (p *pins) add(revision int64, heavy bool) *pin {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.at) >= maxPins || heavy && p.mu.heavy >= maxHeavy {
		return nil
	}
	if heavy {
		p.mu.heavy++
	}
	if p.mu.at == nil {
		p.mu.at = map[*pin]struct{}{}
	}
	one := &pin{revision, heavy}
	p.mu.at[one] = struct{}{}
	return one
}

// hold is like add, without a limit.
func (p *pins) hold(revision int64) *pin {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.at == nil {
		p.mu.at = map[*pin]struct{}{}
	}
	one := &pin{revision: revision}
	p.mu.at[one] = struct{}{}
	return one
}

func (p *pins) remove(one *pin) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, held := p.mu.at[one]; held && one.heavy {
		p.mu.heavy--
	}
	delete(p.mu.at, one)
}

// has reports whether a pin still holds the sweep back.
func (p *pins) has(one *pin) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, held := p.mu.at[one]
	return held
}

// below returns the minimum of c and all pinned revisions.
func (p *pins) below(c int64) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	for one := range p.mu.at {
		c = min(c, one.revision)
	}
	return c
}

// Listing is the answer to a range request. Its size is known, and its records are not read yet. Unless the
// reader calls Pin, a sweep may delete the records while they are read. Close must be called.
type Listing struct {
	// Count and More are as in Result.
	Count int64
	More  bool
	// Size is the size of the records as a repeated field of a message, with a tag of one byte.
	Size int

	view     *View
	pin      *pin
	request  *etcdserverpb.RangeRequest
	revision int64
	span     span
	// list has the selected keys if the request sorts or filters them. Otherwise walked is set, and
	// reading the records walks the tree a second time.
	list   []found
	walked bool

	// If counted is true, Update.Read has already set Count. If measured is true, Count, More and Size are
	// all set. The field before is copied to View.before, and holds is the revision to pin.
	counted, measured bool
	before            uint32
	holds             int64

	done <-chan struct{} // set by InTurn; may be nil
	turn func()

	chain *chain // set by Chain; may be nil
	next  int    // the place of the following listing in chain
}

// foundBytes is the approximate size in memory of one element of a list.
const foundBytes = 64

// List begins to answer a request. It may read the disk if the request sorts by value. If the list
// would need more than budget bytes of memory, it returns errs.TooManyRequests. The other errors
// are those of Range. The request is kept until Close.
func (v *View) List(r *etcdserverpb.RangeRequest, budget int) (*Listing, error) {
	if err := checkSort(r); err != nil {
		return nil, err
	}
	rev, err := v.At(r.Revision)
	if err != nil {
		return nil, err
	}
	l := &Listing{view: v, request: r, revision: rev, span: newSpan(r.Key, r.RangeEnd)}
	err = l.measure(budget)
	if stale := v.fresh(r.Revision); stale != nil {
		return nil, stale
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// Pin delays the sweep, so that the listed records exist until Close. heavy means that the caller keeps more
// than one portion of records in memory. A sorted or filtered list always counts as heavy. Errors:
// errs.TooManyRequests if there are too many pins; errs.Compacted or ErrStale if records are missing already.
func (l *Listing) Pin(heavy bool) error {
	if l.pin = l.view.keyspace.pins.add(l.revision, heavy || !l.walked); l.pin == nil {
		return errs.TooManyRequests
	}
	// A sweep that began before the pin was set may have passed it.
	return l.view.fresh(l.request.Revision)
}

// InTurn sets how a pinned listing waits for its turns to read the disk. It stops waiting when done
// is closed, and calls turn at the beginning of each turn. If done is not nil, a record from Each
// is valid only until the callback returns.
func (l *Listing) InTurn(done <-chan struct{}, turn func()) { l.done, l.turn = done, turn }

// Close removes the pin, if there is one.
func (l *Listing) Close() {
	if l.pin != nil {
		l.view.keyspace.pins.remove(l.pin)
	}
}

// Measure computes Count, More and Size of a listing of an Update. Unlike List, it has no memory budget.
func (l *Listing) Measure() error { return l.measure(math.MaxInt) }

// Records returns the number of records that Each reads. The listing must be measured.
func (l *Listing) Records() int {
	switch {
	case l.request.CountOnly:
		return 0
	case !l.walked:
		return len(l.list)
	case l.More:
		return int(l.request.Limit)
	}
	return int(l.Count)
}

// measure computes the count and the size, once.
func (l *Listing) measure(budget int) error {
	if l.measured {
		return nil
	}
	l.measured = true
	v, r := l.view, l.request
	if !l.counted {
		l.Count = int64(v.countPage(l.span, l.revision))
	}
	if r.CountOnly {
		return nil
	}
	if natural(r) && byKey(r) {
		l.walked = true
		l.More = r.Limit > 0 && l.Count > r.Limit
		return l.walk(func(f found) error {
			l.Size += fieldSize(l.sizeOf(f))
			return nil
		})
	}
	byValue := r.SortTarget == etcdserverpb.RangeRequest_VALUE
	collected := min(l.Count, mostCandidates(r))
	if collected > int64(budget/foundBytes) {
		return errs.TooManyRequests
	}
	l.list = v.candidates(l.span, l.revision, r)
	if byValue {
		for _, f := range l.list {
			budget -= int(f.version.size)
		}
		if budget < 0 {
			return errs.TooManyRequests
		}
		// Unlike other lists, this one holds all its values. Through the cache, concurrent lists share them.
		if _, err := fill(l.list, v.keyspace.load, v.ReadAhead()); err != nil {
			return err
		}
	}
	order(l.list, r)
	if r.Limit > 0 && int64(len(l.list)) > r.Limit {
		l.list, l.More = l.list[:r.Limit], true
	}
	if int64(len(l.list)) < collected {
		l.list = slices.Clone(l.list) // frees the keys and values that are not selected
	}
	if r.KeysOnly {
		stripValues(l.list, byValue)
	}
	for _, f := range l.list {
		l.Size += fieldSize(l.sizeOf(f))
	}
	return nil
}

// fieldSize returns the size of a length-delimited field of n bytes.
func fieldSize(n int) int { return 1 + protowire.SizeBytes(n) }

// sizeOf returns the size of the record that Each passes on for f.
func (l *Listing) sizeOf(f found) int {
	switch {
	case f.kv != nil:
		return len(f.kv)
	case l.request.KeysOnly:
		var buf [256]byte // on the stack; most keys fit
		return len(f.appendKeyOnly(buf[:0]))
	}
	return int(f.version.size)
}

// appendKeyOnly appends the record of a keys-only reply, which has no value and no lease.
func (f *found) appendKeyOnly(b []byte) []byte {
	return appendKeyValue(b, f.key, f.version.create, f.version.main, f.version.count, "", 0)
}

// keysOnlyBytes is the size of the allocations that the records of a keys-only reply share.
const keysOnlyBytes = 4 << 10

// walk calls fn for the selected keys, in key order.
func (l *Listing) walk(fn func(found) error) error {
	var err error
	left := l.request.Limit
	l.view.eachLive(l.span, l.revision, func(f found) bool {
		err = fn(f)
		left--
		return err == nil && left != 0 // a limit of 0 or less is none
	})
	return err
}

// Each reads the records, in the order of the answer. They are shared and must not be changed.
// It stops at the first error of fn or of the store. If the revision is not pinned, it may
// return errs.Compacted or ErrStale. If the pin was released, it returns errs.Timeout. The records already passed to fn are then invalid.
func (l *Listing) Each(fn func(record []byte) error) error { return l.unlessSwept(l.each(fn)) }

// unlessSwept returns err, the result of reading the records, unless a sweep may have deleted some of them meanwhile.
func (l *Listing) unlessSwept(err error) error {
	if l.pin == nil {
		if stale := l.view.fresh(l.request.Revision); stale != nil {
			return stale
		}
	} else if !l.view.keyspace.pins.has(l.pin) {
		return errs.Timeout
	}
	return err
}

func (l *Listing) each(fn func(record []byte) error) error {
	p := l.portion(fn)
	if err := l.selected(p.add); err != nil {
		return err
	}
	return p.flush()
}

// selected calls fn for the keys of the answer, in its order. It reads no records. For a keys-only
// request it builds them from the index.
func (l *Listing) selected(fn func(found) error) error {
	var free []byte // never reused, because fn may keep the records
	give := func(f found) error {
		if f.kv == nil && l.request.KeysOnly {
			if most := len(f.key) + maxKeyValueOverhead; cap(free) < most {
				free = make([]byte, 0, max(most, min(l.Size+maxKeyValueOverhead, keysOnlyBytes)))
			}
			b := f.appendKeyOnly(free)
			f.kv, free = slices.Clip(b), b[len(b):]
		}
		return fn(f)
	}
	if l.walked {
		return l.walk(give)
	}
	for _, f := range l.list {
		if err := give(f); err != nil {
			return err
		}
	}
	return nil
}

func (l *Listing) portion(fn func(record []byte) error) *portion {
	each := func(load func([]found) error) func([]found) error {
		return func(list []found) error {
			if err := load(list); err != nil {
				return err
			}
			for _, f := range list {
				if err := fn(f.kv); err != nil {
					return err
				}
			}
			return nil
		}
	}
	if l.pin == nil {
		return &portion{most: portionBytes, full: each(func(list []found) error {
			l.beginRead()
			_, err := l.view.keyspace.loadMany(list, nil)
			return err
		})}
	}
	r := turnReader{Listing: l}
	var buf []byte
	return &portion{most: firstPortion, full: each(func(list []found) error {
		if l.done == nil { // fn may keep the records, so buf is not reused
			buf = nil
		}
		cold := l.view.keyspace.warm(list)
		buf = placeIn(buf, cold)
		return r.read(list, cold)
	})}
}

// Limits of a portion. The portions of a pinned list start at firstPortion bytes and double, so
// that a list uses little memory if its client does not read.
const (
	portionKeys  = 512
	portionBytes = 256 << 10
	firstPortion = 16 << 10
)

// portion is a part of a long list. Its records are read together, in the order of their
// revisions, which is their order in the store.
type portion struct {
	full  func([]found) error
	list  []found
	bytes int
	most  int
}

func (p *portion) add(f found) error {
	p.list = append(p.list, f)
	if f.kv == nil {
		p.bytes += int(f.version.size)
	}
	if len(p.list) < portionKeys && p.bytes < p.most {
		return nil
	}
	return p.flush()
}

func (p *portion) flush() error {
	if err := p.full(p.list); err != nil {
		return err
	}
	clear(p.list)
	p.list, p.bytes, p.most = p.list[:0], 0, min(2*p.most, portionBytes)
	return nil
}
