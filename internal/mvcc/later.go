package mvcc

import (
	"math"

	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// Room is the remaining budget for reading an answer: bytes of records, and index entries to visit.
type Room struct {
	Bytes, Visits int64
}

// NewRoom returns the room for an answer that is read while entries are applied: few keys, and
// no large value. Records that do not fit go into a Listing, which another goroutine reads
// later.
func NewRoom() Room { return Room{maxAppliedBytes, maxAppliedVisits} }

// Bounds of NewRoom.
const (
	maxAppliedBytes  = 64 << 10
	maxAppliedVisits = 512
)

// take reports whether a record of n bytes fits, and if so subtracts n bytes and one visit.
func (r *Room) take(n int64) bool {
	if r.Bytes < n || r.Visits <= 0 {
		return false
	}
	r.Bytes -= n
	r.Visits--
	return true
}

// seek returns the live version of a key at rev, or nil. It subtracts one visit for each newer version, and reports
// whether the visits were enough: a key may have millions of versions.
func (r *Room) seek(head *version, rev int64) (*version, bool) {
	for ; head.after(rev); head = head.older.Load() {
		if r.Visits <= 0 {
			return nil, false
		}
		r.Visits--
	}
	return head.liveAt(rev), true
}

// Fits reports whether the answer to a request fits into room. If it does, Fits subtracts its size from room.
func (v *View) Fits(q *etcdserverpb.RangeRequest, room *Room) bool {
	rev, left := v.Revision, *room
	if q.Revision > 0 {
		rev = q.Revision
	}
	newest := rev == v.Revision
	if newest && q.CountOnly {
		return true
	}
	s := newSpan(q.Key, q.RangeEnd)
	if !s.ranged {
		if ver, ok := left.seek(v.tree.get(s.lo), rev); !ok || !left.take(sizeFor(q, s.lo, ver)) {
			return false
		}
		*room = left
		return true
	}
	// A limit ends the walk only at the newest revision: the keys of an older one may
	// have to be counted one by one.
	most := int64(math.MaxInt64)
	if newest && natural(q) && q.Limit > 0 {
		most = q.Limit
	}
	fits := true
	v.tree.ascend(s, rev, func(key string, head *version) bool {
		ver, ok := left.seek(head, rev)
		if ver != nil {
			most--
		}
		fits = ok && left.take(sizeFor(q, key, ver))
		return fits && most >= 0 // Range collects one key more than the limit
	})
	if fits {
		*room = left
	}
	return fits
}

// AnswerBytes returns an upper bound for the bytes of the records in the answer to a request. Fits counts the records
// that are read; a limit or a filter may leave far fewer in the answer. The walk of the index ends early when the
// bound exceeds most.
func (v *View) AnswerBytes(q *etcdserverpb.RangeRequest, most int64) int64 {
	if q.CountOnly {
		return 0
	}
	rev := v.Revision
	if q.Revision > 0 {
		rev = q.Revision
	}
	var keys, all, largest, bound int64
	v.eachMatch(newSpan(q.Key, q.RangeEnd), rev, q, func(f found) bool {
		size := int64(f.version.size)
		if q.KeysOnly {
			size = int64(len(f.key) + maxKeyValueOverhead)
		}
		keys, all, largest = keys+1, all+size, max(largest, size)
		if bound = all; q.Limit <= 0 || keys <= q.Limit {
			return bound <= most
		}
		bound = min(all, q.Limit*largest) // the order decides which keys are in the answer
		return bound <= most && !endsAtLimit(q)
	})
	return bound
}

// sizeFor returns about how many bytes of a version a request reads.
func sizeFor(q *etcdserverpb.RangeRequest, key string, v *version) int64 {
	switch {
	case v == nil || q.CountOnly:
		return 0
	case q.KeysOnly && q.SortTarget != etcdserverpb.RangeRequest_VALUE:
		return int64(len(key) + maxKeyValueOverhead)
	}
	return int64(v.size)
}

// Held returns about how many bytes the list of a request takes in memory if it has no limit. It
// is 0 if the request only counts, or neither sorts nor filters.
func (v *View) Held(q *etcdserverpb.RangeRequest) int64 {
	if q.CountOnly || q.SortOrder == etcdserverpb.RangeRequest_NONE && byKey(q) && !filtered(q) {
		return 0
	}
	rev := v.Revision
	if q.Revision > 0 {
		rev = min(q.Revision, rev)
	}
	n := int64(v.count(newSpan(q.Key, q.RangeEnd), rev)) * foundBytes
	if q.SortTarget == etcdserverpb.RangeRequest_VALUE {
		room := Room{math.MaxInt64, math.MaxInt64}
		v.Fits(&etcdserverpb.RangeRequest{Key: q.Key, RangeEnd: q.RangeEnd, Revision: rev}, &room)
		n += math.MaxInt64 - room.Bytes
	}
	return n
}

// Read answers a range in the view if the records fit into room. Otherwise they are listed in Result.Later.
// The list may use *budget bytes of memory, as for List, and Read subtracts the bytes that it uses.
func (v *View) Read(q *etcdserverpb.RangeRequest, room *Room, budget *int) (Result, error) {
	if v.Fits(q, room) {
		return v.Range(q)
	}
	l, err := v.List(q, *budget)
	if err != nil {
		return Result{}, err
	}
	*budget -= l.held()
	return Result{Later: l}, nil
}

// held returns about how many bytes a listing takes in memory.
func (l *Listing) held() int {
	n := len(l.list) * foundBytes
	for _, f := range l.list {
		n += len(f.kv)
	}
	return n
}

// Read answers a range from the present state, with the changes of the open entry. If the
// records do not fit into room, they are listed in Later, which keeps the keys of q, but not q itself.
func (u *Update) Read(q *etcdserverpb.RangeRequest, room *Room) (Result, error) {
	now := u.Now()
	if now.Fits(q, room) {
		return now.Range(q)
	}
	if err := checkSort(q); err != nil {
		return Result{}, err
	}
	if _, err := now.At(q.Revision); err != nil {
		return Result{}, err
	}
	l := &Listing{request: proto.CloneOf(q), span: newSpan(q.Key, q.RangeEnd), revision: now.Revision, holds: u.revision}
	if q.Revision > 0 {
		l.revision, l.holds = q.Revision, q.Revision
	} else {
		// Count now: by the time the listing is read, the tree's counts may include later changes.
		l.Count, l.counted = int64(now.count(l.span, now.Revision)), true
		l.before = uint32(u.sub)
	}
	u.later = append(u.later, l)
	return Result{Later: l}, nil
}

// Before returns the record of a live key: in record if it fits into room, else in later.
// Both are nil if the key does not exist.
func (u *Update) Before(key []byte, room *Room) (record []byte, later *Listing, err error) {
	v := u.keyspace.writer.get(view(key))
	switch {
	case !v.live():
		return nil, nil, nil
	case room.take(int64(v.size)):
		record, err = u.keyspace.loadForUpdate(v)
		return record, nil, err
	}
	return nil, u.replaced([]found{{version: v}}), nil
}

// Records are the records that an entry has replaced, in key order: in KVs if they fit into
// the room for them, else in Later.
type Records struct {
	KVs   [][]byte
	Later *Listing
}

// records returns the records of versions that the open entry is about to replace.
func (u *Update) records(list []found, room *Room) (r Records, err error) {
	left := *room
	for _, f := range list {
		if !left.take(int64(f.version.size)) {
			r.Later = u.replaced(list)
			return r, nil
		}
	}
	*room = left
	if _, err := fill(list, u.keyspace.loadForUpdate, u.ReadAhead()); err != nil {
		return r, err
	}
	for _, f := range list {
		r.KVs = append(r.KVs, f.kv)
	}
	return r, nil
}

// replaced returns a Listing of versions that the open entry replaces.
func (u *Update) replaced(list []found) *Listing {
	l := &Listing{request: &etcdserverpb.RangeRequest{}, revision: u.Revision(), holds: u.revision, list: list, measured: true, Count: int64(len(list))}
	for _, f := range list {
		l.Size += fieldSize(int(f.version.size))
	}
	u.later = append(u.later, l)
	return l
}

// attach gives each pending listing a copy of the published view v, set to the listing's
// revision.
func (u *Update) attach(v *View) {
	for _, l := range u.later {
		own := *v
		own.Revision, own.before = l.revision, l.before
		l.view = &own
	}
	clear(u.later)
	u.later = u.later[:0]
}

// Hold keeps the records that listings of an Update need, until release is called. Hold must be called before
// the next sweep of the Update. The number of holds is not limited, because a write must get its answer.
func Hold(listings []*Listing) (release func()) {
	one := listings[0].view.keyspace.pins.hold(oldest(listings))
	return give(listings, one)
}

// Pin is like Listing.Pin, for listings of one view that are read one after the other.
func Pin(listings []*Listing) (release func(), err error) {
	heavy := false
	for _, l := range listings {
		l.holds = l.revision
		heavy = heavy || !l.walked
	}
	one := listings[0].view.keyspace.pins.add(oldest(listings), heavy)
	if one == nil {
		return nil, errs.TooManyRequests
	}
	release = give(listings, one)
	for _, l := range listings {
		// A sweep that began before the pin was set may have passed it.
		if err := l.view.fresh(l.request.Revision); err != nil {
			release()
			return nil, err
		}
	}
	return release, nil
}

func oldest(listings []*Listing) int64 {
	least := listings[0].holds
	for _, l := range listings {
		least = min(least, l.holds)
	}
	return least
}

func give(listings []*Listing, one *pin) (release func()) {
	for _, l := range listings {
		l.pin = one
	}
	k := listings[0].view.keyspace
	return func() { k.pins.remove(one) }
}
