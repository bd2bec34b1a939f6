package mvcc

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"etcd.alt/api/etcdserverpb"
)

// eachLive calls fn for the live keys of span at rev, in key order, until fn returns false.
func (v *View) eachLive(s span, rev int64, fn func(found) bool) {
	if !s.ranged {
		if ver := v.at(v.tree.get(s.lo), rev); ver != nil {
			fn(found{key: s.lo, version: ver})
		}
		return
	}
	v.tree.ascend(s.lo, func(key string, head *version) bool {
		if !s.open && key >= s.hi {
			return false
		}
		ver := v.at(head, rev)
		return ver == nil || fn(found{key: key, version: ver})
	})
}

// collect returns the live keys of span at rev, in key order.
func (v *View) collect(s span, rev int64) (list []found) {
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
	case natural(r):
		return r.Limit + 1
	case r.SortTarget == etcdserverpb.RangeRequest_VALUE:
		return math.MaxInt64 // the index has no values
	}
	return 2 * (r.Limit + 1)
}

// candidates returns live keys of span at rev that pass the filter of a request, in key order. They
// include the keys of the answer, and one more if the limit cuts the answer.
func (v *View) candidates(s span, rev int64, r *etcdserverpb.RangeRequest) (list []found) {
	most := mostCandidates(r)
	v.eachLive(s, rev, func(f found) bool {
		if outside(r, f.version) {
			return true
		}
		if list = append(list, f); int64(len(list)) < most {
			return true
		}
		if natural(r) {
			return false
		}
		order(list, r)
		list = list[:r.Limit+1]
		slices.SortFunc(list, func(a, b found) int { return cmp.Compare(a.key, b.key) })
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

// order sorts list as requested. The list is in key order, and equal elements stay in that
// order.
func order(list []found, r *etcdserverpb.RangeRequest) {
	var by func(a, b found) int
	switch r.SortTarget {
	case etcdserverpb.RangeRequest_VERSION:
		by = func(a, b found) int { return cmp.Compare(a.version.count, b.version.count) }
	case etcdserverpb.RangeRequest_CREATE:
		by = func(a, b found) int { return cmp.Compare(a.version.create, b.version.create) }
	case etcdserverpb.RangeRequest_MOD:
		by = func(a, b found) int { return cmp.Compare(a.version.main, b.version.main) }
	case etcdserverpb.RangeRequest_VALUE:
		by = func(a, b found) int { return bytes.Compare(Value(a.kv), Value(b.kv)) }
	default:
		if r.SortOrder == etcdserverpb.RangeRequest_DESCEND {
			slices.Reverse(list)
		}
		return
	}
	if r.SortOrder == etcdserverpb.RangeRequest_DESCEND {
		asc := by
		by = func(a, b found) int { return asc(b, a) }
	}
	slices.SortStableFunc(list, by)
}
