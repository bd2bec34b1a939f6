package mvcc

import (
	"errors"
	"fmt"
	"unsafe"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// View is the keyspace at one revision. It is immutable, and any number of goroutines may read it.
type View struct {
	// Revision is the newest revision in the view.
	Revision int64
	// Compacted is the compacted revision: older history is deleted. It is -1 before the first
	// compaction.
	Compacted int64
	// InUse is the size of all records that are not compacted. Compacted records do not count,
	// even if they are not swept yet. It is the same on every member.
	InUse int64
	// TombstoneMemory is about the bytes in memory of the tombstones below Revision. It is 0 after a compaction at Revision is
	// swept. It differs between members, so it must not affect the result of an entry.
	TombstoneMemory int64

	keyspace *Keyspace
	tree     tree
	epochs   epochs // up to the tree's revision
	// before, if not 0, hides the versions of Revision from this sub-revision on. Such a view
	// shows the state within an entry, and the counts of the tree are not valid for it.
	before uint32
	// unpublished marks a view from Update.Now.
	unpublished bool
}

// load is Keyspace.load. The reads of an unpublished view count for Update.RunningRead.
func (v *View) load(ver *version) ([]byte, error) {
	if v.unpublished {
		return v.keyspace.loadForUpdate(ver)
	}
	return v.keyspace.load(ver)
}

// at returns the version of a key that a read at rev sees; nil if the key is not live.
func (v *View) at(key string, head *version, rev int64) *version {
	if head.after(rev) {
		head = v.keyspace.shortcuts.at(key, head, rev)
	}
	if v.before != 0 && rev == v.Revision {
		for head != nil && head.main == rev && head.sub&^leasedBit >= v.before {
			head = head.older.Load()
		}
	}
	return head.liveAt(rev)
}

// get is like at, and finds the key in the tree.
func (v *View) get(key string, rev int64) *version { return v.at(key, v.tree.get(key), rev) }

// Keys returns the number of live keys.
func (v *View) Keys() int { return v.tree.len() }

// LiveWithoutLease reports whether a key exists and has no lease.
func (v *View) LiveWithoutLease(key []byte) bool {
	ver := v.get(view(key), v.Revision)
	return ver != nil && ver.lease() == 0
}

// RecordSize returns the size of the encoded KeyValue of a key, or 0 if the key does not exist.
func (v *View) RecordSize(key []byte) int64 {
	if ver := v.get(view(key), v.Revision); ver != nil {
		return int64(ver.size)
	}
	return 0
}

// Cached reports whether a read of a key needs no file: its record is in the cache, or the key does not exist. The call
// counts as a use of the record, so the cache seldom evicts it soon afterwards.
func (v *View) Cached(key []byte) bool {
	ver := v.get(view(key), v.Revision)
	return ver == nil || v.keyspace.cache.get(ver) != nil
}

// TombstoneBytes returns the size of the records that a delete of a range would write. It is at most InUse. The walk of
// the index ends early when the size exceeds most.
func (v *View) TombstoneBytes(key, end []byte, most int64) (n int64) {
	v.eachLive(newSpan(key, end), v.Revision, func(f found) bool {
		n += recordBytes(f.key, nil)
		return n <= most
	})
	return n
}

// Result is the answer to a range request, without its header.
type Result struct {
	// KVs holds encoded KeyValue messages. They are shared and must not be
	// changed.
	KVs [][]byte
	// Count is the number of keys in the range, regardless of limit and filters.
	Count int64
	// More means that the limit has cut the list.
	More bool
	// Later, if set, lists the records, and nothing else is set. View.Read and Update.Read set it if the records
	// do not fit into their Room.
	Later *Listing
}

// Range answers a request. It may read the disk. Errors: errs.Compacted, errs.FutureRev, errs.InvalidSortOption,
// ErrStale, or a failure of the store.
func (v *View) Range(r *etcdserverpb.RangeRequest) (Result, error) {
	res, _, err := v.read(r, v.load, v.ReadAhead())
	if err := v.fresh(r.Revision); err != nil {
		return Result{}, err
	}
	return res, err
}

// ErrStale is returned if a compaction has deleted records while a view was read at its newest
// revision. The caller repeats the read in the published view.
var ErrStale = errors.New("mvcc: the view is older than the compaction")

// fresh returns an error if the sweep may have deleted records that a read at revision needs. It
// is called after the read. A revision of 0 or less means the newest one.
func (v *View) fresh(revision int64) error {
	swept := v.keyspace.sweeping.Load()
	switch {
	case revision > 0 && revision < swept:
		return errs.Compacted
	case revision <= 0 && v.Revision < swept:
		return ErrStale
	}
	return nil
}

// RangeCached answers a request from memory, including the page cache of the kernel. It returns
// false if a value is not there, or if the read would take too long for the goroutine of a
// connection. Unless s.CacheOnly is set, it may wait for room in the queue of the disk. The records
// are valid until s is released.
func (v *View) RangeCached(r *etcdserverpb.RangeRequest, s *Scratch) (Result, bool, error) {
	if len(r.RangeEnd) > 0 && !v.small(r) {
		return Result{}, false, nil
	}
	if len(r.RangeEnd) == 0 && r.Revision > 0 {
		room := Room{Visits: maxInlineVisits}
		if _, ok := room.seek(v.tree.get(view(r.Key)), r.Revision); !ok {
			return Result{}, false, nil
		}
	}
	res, ok, err := v.read(r, func(ver *version) ([]byte, error) { return v.keyspace.atOnce(ver, s), nil }, ReadAhead{})
	if err := v.fresh(r.Revision); err != nil {
		return Result{}, true, err
	}
	return res, ok, err
}

// ReadsStore reports whether Range needs a record that is not in the cache now. It takes about as long as Range, but reads no file.
func (v *View) ReadsStore(r *etcdserverpb.RangeRequest) bool {
	_, ok, _ := v.read(r, func(ver *version) ([]byte, error) { return v.keyspace.cache.get(ver), nil }, ReadAhead{}) // Range reports errors
	return !ok
}

// small reports whether a request for a range can be answered within the limits for inline work. The
// request's limit is taken into account only if the request is natural.
func (v *View) small(r *etcdserverpb.RangeRequest) bool {
	rev := v.Revision
	if r.Revision > 0 {
		rev = r.Revision
	}
	s := newSpan(r.Key, r.RangeEnd)
	if rev != v.Revision {
		return false // counting at an older revision may need a walk of the tree
	}
	if r.CountOnly {
		return true
	}
	most := int64(maxInlineKeys)
	if natural(r) && r.Limit > 0 && r.Limit < most {
		most = r.Limit + 1
	}
	var visited, live, size int64
	fits := true
	v.tree.ascend(s, rev, func(_ string, head *version) bool {
		if visited++; visited > maxInlineVisits {
			fits = false
			return false
		}
		ver := head.liveAt(rev)
		if ver == nil {
			return true
		}
		live++
		size += int64(ver.size)
		fits = live <= maxInlineKeys && size <= maxInlineBytes
		return fits && (live < most || most == maxInlineKeys)
	})
	return fits
}

// Limits for answers on the goroutine of a connection: live keys, bytes of their records, and
// visited entries of the index, including deleted keys and newer versions.
const (
	maxInlineKeys   = 16
	maxInlineBytes  = 64 << 10
	maxInlineVisits = 64
)

// natural reports whether a request selects the first keys of its range: it has no filter, and no sort order or that of the index.
func natural(r *etcdserverpb.RangeRequest) bool {
	return !filtered(r) && (r.SortOrder == etcdserverpb.RangeRequest_NONE || byKey(r) && r.SortOrder == etcdserverpb.RangeRequest_ASCEND)
}

func byKey(r *etcdserverpb.RangeRequest) bool { return r.SortTarget == etcdserverpb.RangeRequest_KEY }

func filtered(r *etcdserverpb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// At returns the revision for a read at revision, or an error if that cannot be read. 0 or less
// means the newest one.
func (v *View) At(revision int64) (int64, error) {
	switch {
	case revision <= 0:
		return v.Revision, nil
	case revision > v.Revision:
		return 0, errs.FutureRev
	case revision < v.Compacted:
		return 0, errs.Compacted
	}
	return revision, nil
}

// State is a key's state in a view, as comparisons see it. Its zero value is a
// key that does not exist.
type State struct {
	Create, Mod, Version, Lease int64
}

// Each calls fn for the state of each live key of a range, in key order, until fn returns false. It may return ErrStale.
func (v *View) Each(key, end []byte, fn func(State) bool) error {
	v.eachLive(newSpan(key, end), v.Revision, func(f found) bool {
		ver := f.version
		return fn(State{Create: ver.create, Mod: ver.main, Version: ver.count, Lease: ver.lease()})
	})
	return v.fresh(0)
}

// EachValue is like Each, with the values of the keys. It may read the disk.
func (v *View) EachValue(key, end []byte, fn func(value []byte) bool) error {
	var err error
	ahead, requested := v.ReadAhead(), 0
	rest := newSpan(key, end)
	v.eachLive(rest, v.Revision, func(f found) bool {
		if requested--; requested <= 0 && ahead.waited() {
			var w Window
			rest.lo = f.key
			v.eachLive(rest, v.Revision, func(f found) bool { return w.add(f.version) })
			ahead.request(&w)
			requested = w.visits
		}
		var record []byte
		record, err = v.load(f.version)
		return err == nil && fn(Value(record))
	})
	if err != nil {
		return errors.Join(v.fresh(0), err)
	}
	return v.fresh(0)
}

// CheckRange returns the error that a range request would have inside a transaction. In a transaction, a
// negative revision is compared with the compacted revision like a positive one.
func (v *View) CheckRange(r *etcdserverpb.RangeRequest) error {
	if err := checkSort(r); err != nil {
		return err
	}
	switch {
	case r.Revision > v.Revision:
		return errs.FutureRev
	case r.Revision != 0 && r.Revision < v.Compacted:
		return errs.Compacted
	}
	return nil
}

// found is a key and the version of it that a request sees.
type found struct {
	key     string
	version *version
	kv      []byte // once loaded
}

// loader returns the encoded KeyValue of a version. It returns nil if it may not read the record,
// for example because that would wait for the disk.
type loader func(*version) ([]byte, error)

// read is like Range, with a loader. It returns false if the loader returned nil for a record.
func (v *View) read(r *etcdserverpb.RangeRequest, load loader, ahead ReadAhead) (Result, bool, error) {
	if err := checkSort(r); err != nil {
		return Result{}, true, err
	}
	rev, err := v.At(r.Revision)
	if err != nil {
		return Result{}, true, err
	}
	if len(r.RangeEnd) == 0 && !r.CountOnly && !filtered(r) {
		return v.readOne(r, rev, load)
	}
	span := newSpan(r.Key, r.RangeEnd)
	var res Result
	if r.CountOnly {
		res.Count = int64(v.count(span, rev))
		return res, true, nil
	}
	list := v.candidates(span, rev, r)
	if natural(r) && (r.Limit <= 0 || int64(len(list)) <= r.Limit) {
		res.Count = int64(len(list))
	} else {
		res.Count = int64(v.count(span, rev))
	}
	byValue := r.SortTarget == etcdserverpb.RangeRequest_VALUE
	if byValue {
		if ok, err := fill(list, load, ahead); !ok || err != nil {
			return Result{}, ok, err
		}
	}
	order(list, r)
	if r.Limit > 0 && int64(len(list)) > r.Limit {
		list, res.More = list[:r.Limit], true
	}
	switch {
	case r.KeysOnly:
		stripValues(list, byValue)
	case !byValue:
		if ok, err := fill(list, load, ahead); !ok || err != nil {
			return Result{}, ok, err
		}
	}
	res.KVs = make([][]byte, len(list))
	for i, f := range list {
		res.KVs[i] = f.kv
	}
	return res, true, nil
}

// readOne answers the most frequent request, for one key.
func (v *View) readOne(r *etcdserverpb.RangeRequest, rev int64, load loader) (Result, bool, error) {
	ver := v.get(view(r.Key), rev)
	if ver == nil {
		return Result{}, true, nil
	}
	list := [1]found{{key: view(r.Key), version: ver}}
	if r.KeysOnly && r.SortTarget != etcdserverpb.RangeRequest_VALUE {
		stripValues(list[:], false)
	} else {
		if ok, err := fill(list[:], load, ReadAhead{}); !ok || err != nil {
			return Result{}, ok, err
		}
		if r.KeysOnly {
			stripValues(list[:], true)
		}
	}
	return Result{KVs: [][]byte{list[0].kv}, Count: 1}, true, nil
}

func fill(list []found, load loader, ahead ReadAhead) (bool, error) {
	for i := range list {
		ahead.Before(i, len(list), func(w *Window, step int) { w.add(list[step].version) })
		kv, err := load(list[i].version)
		if err != nil {
			return true, fmt.Errorf("mvcc: value of revision %d.%d: %w", list[i].version.main, list[i].version.revision().Sub, err)
		}
		if kv == nil {
			return false, nil
		}
		list[i].kv = kv
	}
	return true, nil
}

// stripValues makes the records of a keys-only reply from the index. Their lease is 0, unless the
// values were read for sorting.
func stripValues(list []found, loaded bool) {
	for i := range list {
		f := &list[i]
		lease := int64(0)
		if loaded {
			lease = f.version.lease()
		}
		b := make([]byte, 0, len(f.key)+maxKeyValueOverhead)
		f.kv = appendKeyValue(b, f.key, f.version.create, f.version.main, f.version.count, "", lease)
	}
}

func checkSort(r *etcdserverpb.RangeRequest) error {
	if r.SortOrder < etcdserverpb.RangeRequest_NONE || r.SortOrder > etcdserverpb.RangeRequest_DESCEND ||
		r.SortTarget < etcdserverpb.RangeRequest_KEY || r.SortTarget > etcdserverpb.RangeRequest_VALUE {
		return errs.InvalidSortOption
	}
	return nil
}

// span is the range of keys of a request.
type span struct {
	lo, hi string
	ranged bool // more than the one key lo
	open   bool // no upper end
}

// has reports whether key is in the span, which must be ranged.
func (s *span) has(key string) bool { return key >= s.lo && (s.open || key < s.hi) }

// newSpan returns the span of key and range_end. Its strings alias the slices, so it is valid only as long as
// the request is.
func newSpan(key, end []byte) span {
	switch {
	case len(end) == 0:
		return span{lo: view(key)}
	case len(end) == 1 && end[0] == 0:
		return span{lo: view(key), ranged: true, open: true}
	}
	return span{lo: view(key), hi: view(end), ranged: true}
}

// view returns b as a string without a copy. b must not change while the string is in use.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
