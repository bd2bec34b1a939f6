package mvcc

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"etcd.alt/api/etcdserverpb"
)

// eachLive calls fn for the live keys of span at rev, in key order, until fn returns false.
func (v *View) eachLive(s span, rev int64, fn func(found) bool) { v.walkLive(s, rev, false, fn) }

// walkLive is like eachLive, in either direction.
func (v *View) walkLive(s span, rev int64, reverse bool, fn func(found) bool) {
	visit := func(key string, head *version) bool {
		ver := v.at(key, head, rev)
		return ver == nil || fn(found{key: key, version: ver})
	}
	since := rev
	if v.before != 0 {
		since-- // the view may show keys that revision rev has deleted
	}
	switch {
	case !s.ranged:
		visit(s.lo, v.tree.get(s.lo))
	case reverse:
		v.tree.descend(s, since, visit)
	default:
		v.tree.ascend(s, since, visit)
	}
}

// eachMatch calls fn for the live keys of span at rev that pass the filter of a request, until fn returns false. The keys
// come in key order, or in reverse if the request is backward.
func (v *View) eachMatch(s span, rev int64, r *etcdserverpb.RangeRequest, fn func(found) bool) {
	v.walkLive(s, rev, backward(r), func(f found) bool { return outside(r, f.version) || fn(f) })
}

// backward reports whether a request sorts by descending keys.
func backward(r *etcdserverpb.RangeRequest) bool {
	return byKey(r) && r.SortOrder == etcdserverpb.RangeRequest_DESCEND
}

// endsAtLimit reports whether the first keys from eachMatch decide the answer to a request with a limit.
func endsAtLimit(r *etcdserverpb.RangeRequest) bool { return byKey(r) || natural(r) }

// collect returns the live keys of span at rev, in key order.
func (v *View) collect(s span, rev int64) []found { return v.appendLive(nil, s, rev) }

// appendLive is like collect, and appends to list.
func (v *View) appendLive(list []found, s span, rev int64) []found {
	v.eachLive(s, rev, func(f found) bool {
		list = append(list, f)
		return true
	})
	return list
}

// mostCandidates returns how many keys candidates keeps at most for a request.
func mostCandidates(r *etcdserverpb.RangeRequest) int64 {
	switch {
	case r.Limit <= 0 || r.Limit > math.MaxInt32:
		return math.MaxInt64
	case endsAtLimit(r):
		return r.Limit + 1
	case r.SortTarget == etcdserverpb.RangeRequest_VALUE:
		return math.MaxInt64 // the index has no values
	}
	return 2 * (r.Limit + 1)
}

// candidates returns keys from eachMatch, which the caller must pass to order. They
// include the keys of the answer, and one more if the limit cuts the answer.
func (v *View) candidates(s span, rev int64, r *etcdserverpb.RangeRequest) (list []found) {
	most := mostCandidates(r)
	by, cut := comparison(r), false
	v.eachMatch(s, rev, r, func(f found) bool {
		if cut && by(f, list[r.Limit]) >= 0 { // more keys than the limit precede f
			return true
		}
		if list = append(list, f); int64(len(list)) < most {
			return true
		}
		if endsAtLimit(r) {
			return false
		}
		order(list, r)
		list, cut = list[:r.Limit+1], true
		return true
	})
	return list
}

// outside reports whether a version is outside the revision bounds of a request.
func outside(r *etcdserverpb.RangeRequest, v *version) bool {
	return (r.MinModRevision != 0 && v.main < r.MinModRevision) ||
		(r.MaxModRevision != 0 && v.main > r.MaxModRevision) ||
		(r.MinCreateRevision != 0 && v.create < r.MinCreateRevision) ||
		(r.MaxCreateRevision != 0 && v.create > r.MaxCreateRevision)
}

// order sorts keys from eachMatch as requested. Equal elements are in key order.
func order(list []found, r *etcdserverpb.RangeRequest) {
	if r.SortTarget == etcdserverpb.RangeRequest_VALUE {
		orderByValue(list, r.SortOrder == etcdserverpb.RangeRequest_DESCEND)
		return
	}
	by := comparison(r)
	if by == nil {
		return
	}
	slices.SortFunc(list, func(a, b found) int {
		if c := by(a, b); c != 0 {
			return c
		}
		return cmp.Compare(a.key, b.key)
	})
}

// orderByValue is like order, for keys with loaded records. It decodes each record once.
func orderByValue(list []found, descend bool) {
	type valued struct {
		value []byte
		found
	}
	sorted := make([]valued, len(list))
	for i, f := range list {
		sorted[i] = valued{Value(f.kv), f}
	}
	slices.SortFunc(sorted, func(a, b valued) int {
		switch c := bytes.Compare(a.value, b.value); {
		case c == 0:
			return cmp.Compare(a.key, b.key)
		case descend:
			return -c
		default:
			return c
		}
	})
	for i, v := range sorted {
		list[i] = v.found
	}
}

// comparison returns the sort order of a request, or nil if it sorts by key or by value.
func comparison(r *etcdserverpb.RangeRequest) func(a, b found) int {
	var by func(a, b found) int
	switch r.SortTarget {
	case etcdserverpb.RangeRequest_VERSION:
		by = func(a, b found) int { return cmp.Compare(a.version.count, b.version.count) }
	case etcdserverpb.RangeRequest_CREATE:
		by = func(a, b found) int { return cmp.Compare(a.version.create, b.version.create) }
	case etcdserverpb.RangeRequest_MOD:
		by = func(a, b found) int { return cmp.Compare(a.version.main, b.version.main) }
	default:
		return nil
	}
	if r.SortOrder == etcdserverpb.RangeRequest_DESCEND {
		return func(a, b found) int { return by(b, a) }
	}
	return by
}
