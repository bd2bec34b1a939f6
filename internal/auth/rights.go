package auth

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"etcd.alt/api/authpb"
)

// Right is a kind of access to keys.
type Right int

// The kinds of access.
const (
	Read Right = iota
	Write
	rights
)

// Rights is the union of the permissions of a set of roles. It is immutable and shared by all
// users with that set.
type Rights struct {
	root  bool
	roles []*Role
	// separate means that there are many roles, but no room for their union; see mostUnited.
	separate bool

	version atomic.Pointer[Version] // set by the first call of Version

	once sync.Once
	all  [rights][]span // the merged spans of all roles; see united
}

// span is a range of keys: from begin up to, but not including, end.
type span struct {
	begin, end []byte // share the memory of the permission where possible
	open       bool   // there is no end
}

// spanOf returns the span for a key and a range end as they appear in requests.
func spanOf(key, end []byte) span {
	switch {
	case len(end) == 0:
		return span{begin: key, end: append(key[:len(key):len(key)], 0)}
	case len(end) == 1 && end[0] == 0:
		return span{begin: key, open: true}
	}
	return span{begin: key, end: end}
}

// spans returns the key ranges for which a role grants a right: sorted, disjoint and not adjacent. They are
// computed at the first call.
func (r *Role) spans(right Right) []span {
	r.once.Do(func() {
		for _, p := range r.Permissions {
			s := spanOf(p.Key, p.RangeEnd)
			if !s.open && bytes.Compare(s.begin, s.end) >= 0 {
				continue // Upstream etcd 3.4 may store empty ranges.
			}
			// A permission type of a later version grants nothing.
			if p.PermType == authpb.Permission_READ || p.PermType == authpb.Permission_READWRITE {
				r.may[Read] = append(r.may[Read], s)
			}
			if p.PermType == authpb.Permission_WRITE || p.PermType == authpb.Permission_READWRITE {
				r.may[Write] = append(r.may[Write], s)
			}
		}
		for right, all := range r.may {
			r.may[right] = unite(all)
		}
	})
	return r.may[right]
}

// unite sorts spans, and joins those that overlap or touch.
func unite(all []span) []span {
	slices.SortFunc(all, func(a, b span) int { return bytes.Compare(a.begin, b.begin) })
	united := all[:0]
	for _, s := range all {
		n := len(united)
		if n == 0 || !united[n-1].open && bytes.Compare(united[n-1].end, s.begin) < 0 {
			united = append(united, s)
			continue
		}
		if last := &united[n-1]; s.open {
			last.open = true
		} else if bytes.Compare(last.end, s.end) < 0 {
			last.end = s.end
		}
	}
	return slices.Clip(united)
}

// Equal reports whether r and o consist of the same roles, none of which has changed in between. A
// nil Rights, which stands for an unknown user, equals only nil.
func (r *Rights) Equal(o *Rights) bool {
	if r == o || r == nil || o == nil {
		return r == o
	}
	return r.root == o.root && slices.Equal(r.roles, o.roles)
}

// Version identifies the roles of a Rights, and their state. Unlike a Rights, it does not keep each state of a growing
// role in memory.
type Version struct {
	root  bool
	roles []roleVersion
}

type roleVersion struct {
	origin      *Role
	permissions int
}

// Version returns the Version of r, or nil if r is nil. All users of r share it.
func (r *Rights) Version() *Version {
	if r == nil {
		return nil
	}
	v := r.version.Load()
	if v == nil {
		v = &Version{r.root, make([]roleVersion, len(r.roles))}
		for i, role := range r.roles {
			v.roles[i] = roleVersion{role.origin(), len(role.Permissions)}
		}
		r.version.Store(v)
	}
	return v
}

// Extends reports whether v differs from old only by added roles and added ranges, if at all. Then v allows everything
// that old does. The time does not depend on the number of permissions. If either is nil, the result is false.
func (v *Version) Extends(old *Version) bool {
	if v == nil || old == nil || old.root && !v.root {
		return false
	}
	missing := old.roles
	for _, role := range v.roles {
		if len(missing) > 0 && role.origin == missing[0].origin && role.permissions >= missing[0].permissions {
			missing = missing[1:]
		}
	}
	return len(missing) == 0
}

func (r *Role) origin() *Role { return cmp.Or(r.base, r) }

// May checks up to fewRoles roles one by one, in up to fewSteps steps. Beyond either limit it
// computes their union.
const (
	fewRoles = 64
	fewSteps = 16
)

// mostUnited limits the permissions in the unions of many roles in one view, to about 30 MB. Each set of roles has its own
// union, so thousands of users would otherwise multiply the memory of their roles. Further sets are checked role by role.
// Such a set builds its union only for a range that extends beyond the spans that May visits; that union is not counted.
const mostUnited = 1 << 18

// prefersUnion reports whether even a single key is looked up in the union of the roles.
func (r *Rights) prefersUnion() bool { return len(r.roles) > fewRoles && !r.separate }

// May reports whether all keys from key to end may be read or written. end is as in View.Check.
// A range that ends before it begins has no keys; it is allowed if its first key is.
func (r *Rights) May(right Right, key, end []byte) bool {
	if r.root {
		return true
	}
	if r.prefersUnion() {
		return reach(find(r.united(right), key), end)
	}
	at := key
	for range max(1, fewSteps*fewRoles/max(len(r.roles), fewRoles)) { // each step visits all roles
		// s covers the position at and extends farthest. Only another role can continue it.
		s := r.farthest(right, at)
		if s == nil || reach(s, end) {
			return s != nil
		}
		at = s.end
	}
	return reach(find(r.united(right), key), end)
}

// End returns a key after key, such that all keys between the two have the right, too. ends is false if all later
// keys have it. May must allow key. The caller must not change the result.
func (r *Rights) End(right Right, key []byte) (end []byte, ends bool) {
	var s *span
	switch {
	case r.root:
		return nil, false
	case r.prefersUnion():
		s = find(r.united(right), key)
	default:
		s = r.farthest(right, key)
	}
	return s.end, !s.open
}

// reach reports whether a span, which may be nil, extends to the end of a range. end is as in View.Check.
func reach(s *span, end []byte) bool {
	switch {
	case s == nil:
		return false
	case s.open || len(end) == 0:
		return true
	case len(end) == 1 && end[0] == 0:
		return false
	}
	return bytes.Compare(s.end, end) >= 0
}

// find returns the span that contains a key, or nil.
func find(all []span, key []byte) *span {
	// Only the last span that begins at the key or before can contain it.
	i, exact := slices.BinarySearchFunc(all, key, func(s span, key []byte) int { return bytes.Compare(s.begin, key) })
	if !exact {
		i--
	}
	if i < 0 || !all[i].open && bytes.Compare(all[i].end, key) <= 0 {
		return nil
	}
	return &all[i]
}

// united returns the spans of all roles: sorted, disjoint and not adjacent.
func (r *Rights) united(right Right) []span {
	r.once.Do(func() {
		for right := range r.all {
			var all []span
			for _, role := range r.roles {
				all = append(all, role.spans(Right(right))...)
			}
			r.all[right] = unite(all)
		}
	})
	return r.all[right]
}

// farthest returns the span that contains a key and ends last, or nil.
func (r *Rights) farthest(right Right, key []byte) (far *span) {
	for _, role := range r.roles {
		s := find(role.spans(right), key)
		switch {
		case s == nil:
		case s.open:
			return s
		case far == nil || bytes.Compare(far.end, s.end) < 0:
			far = s
		}
	}
	return far
}

// sets caches the Rights of sets of roles in a view.
type sets struct {
	known sync.Map // by the names of the roles
	// before is the cache of the previous view. It is cleared when this view is no longer the
	// newest. If no role of a set has changed, the Rights of that set are reused.
	before atomic.Pointer[sets]
	united atomic.Int64 // permissions of the sets that prefer their union
}

// of returns the Rights of some roles of a view.
func (s *sets) of(names []string, v *View) *Rights {
	key := strings.Join(names, "\x00") // ambiguous if names contain zero bytes, so each hit is checked with Equal
	r := &Rights{root: slices.Contains(names, Root)}
	for _, name := range names {
		if role, ok := v.roles.Lookup(name); ok {
			r.roles = append(r.roles, role)
		}
	}
	if known, ok := s.known.Load(key); ok && r.Equal(known.(*Rights)) {
		return known.(*Rights) // its permissions are already counted
	}
	if before := s.before.Load(); before != nil {
		if old, ok := before.known.Load(key); ok && r.Equal(old.(*Rights)) {
			r = old.(*Rights)
		}
	}
	if r.prefersUnion() && !s.reserve(r.roles) {
		r = &Rights{root: r.root, roles: r.roles, separate: true}
	}
	if known, ok := s.known.LoadOrStore(key, r); ok {
		if known := known.(*Rights); known.Equal(r) {
			return known
		}
	}
	return r
}

// reserve reports whether the union of roles fits into mostUnited, and counts it if so.
func (s *sets) reserve(roles []*Role) bool {
	n := int64(0)
	for _, role := range roles {
		n += int64(len(role.Permissions))
	}
	if s.united.Add(n) > mostUnited {
		s.united.Add(-n)
		return false
	}
	return true
}
