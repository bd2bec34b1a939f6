package lease

import (
	"cmp"
	"iter"
	"math"
	"strings"

	"github.com/tidwall/btree/v2"
)

// MaxTTL is the longest TTL that can be granted, in seconds.
const MaxTTL = 9_000_000_000

// Lease is a replicated lease. Times are in seconds.
type Lease struct {
	ID  int64
	TTL int64
	// Remaining is the remaining TTL of the last checkpoint, 0 for the full TTL.
	Remaining int64
}

// Left returns the remaining TTL according to the log.
func (l Lease) Left() int64 {
	if l.Remaining > 0 {
		return l.Remaining
	}
	return l.TTL
}

// hanging is a key attached to a lease.
type hanging struct {
	lease int64
	key   string
}

func (h hanging) compare(o hanging) int {
	if h.lease != o.lease {
		return cmp.Compare(h.lease, o.lease)
	}
	return strings.Compare(h.key, o.key)
}

// View is an immutable set of leases and their keys.
type View struct {
	leases  *btree.Map[int64, Lease]
	keys    *btree.Table[hanging]
	orphans *btree.Table[hanging] // nil if there are none
}

// HasOrphans reports whether keys have this lease ID without being attached, because the lease was missing when
// they were loaded. Only imported data has such keys.
func (v *View) HasOrphans(id int64) bool {
	if v.orphans == nil {
		return false
	}
	_, ok := keyFrom(v.orphans, id, "")
	return ok
}

// Get returns the lease with an ID.
func (v *View) Get(id int64) (Lease, bool) { return v.leases.Lookup(id) }

// Len returns the number of leases.
func (v *View) Len() int { return v.leases.Len() }

// AttachedKeys returns the number of keys of all leases.
func (v *View) AttachedKeys() int { return v.keys.Len() }

// Each calls fn for each lease, in ascending order of the IDs, until fn returns false.
func (v *View) Each(fn func(Lease) bool) {
	v.leases.Values()(fn)
}

// EachKey calls fn for each key of a lease, in ascending order, until fn returns false.
func (v *View) EachKey(id int64, fn func(key string) bool) { eachKey(v.keys, id, fn) }

// Keys returns the keys of a lease, in ascending order.
func (v *View) Keys(id int64) (keys []string) {
	v.EachKey(id, func(key string) bool {
		keys = append(keys, key)
		return true
	})
	return keys
}

// CountKeys returns the number of keys of a lease, capped at the argument most, which must be positive.
func (v *View) CountKeys(id int64, most int) (n int) {
	v.EachKey(id, func(string) bool {
		n++
		return n < most
	})
	return n
}

func eachKey(keys *btree.Table[hanging], id int64, fn func(key string) bool) {
	for h := range keys.Ascend(hanging{lease: id}) {
		if h.lease != id || !fn(h.key) {
			return
		}
	}
}

// KeyFrom returns the least key of a lease that is not less than from. ok is false if there is none.
func (v *View) KeyFrom(id int64, from string) (key string, ok bool) { return keyFrom(v.keys, id, from) }

func keyFrom(keys *btree.Table[hanging], id int64, from string) (key string, ok bool) {
	if h, ok := keys.Seek(hanging{id, from}); ok && h.lease == id {
		return h.key, true
	}
	return "", false
}

// Change is a change of a lease.
type Change struct {
	Lease
	Kind Kind
}

// Kind is a kind of change.
type Kind int

// The kinds of change.
const (
	Granted Kind = iota
	Revoked
	Checkpointed // a checkpoint was applied; Remaining may be unchanged
)

// State is the mutable set of leases. It belongs to the state machine.
type State struct {
	leases  *btree.Map[int64, Lease]
	keys    *btree.Table[hanging]
	orphans *btree.Table[hanging] // see View.HasOrphans; they never affect the result of an entry

	changes []Change // since the last Publish
	moved   bool     // something has changed since then
	view    *View
}

// newState returns a State without leases.
func newState() *State {
	s := &State{
		leases:  &btree.Map[int64, Lease]{},
		keys:    btree.NewTableOptions(btree.TableOptions[hanging]{Compare: hanging.compare}),
		orphans: btree.NewTableOptions(btree.TableOptions[hanging]{Compare: hanging.compare}),
		moved:   true,
	}
	return s
}

// Get returns the lease with an ID.
func (s *State) Get(id int64) (Lease, bool) { return s.leases.Lookup(id) }

// Keys returns the keys of a lease in ascending order, and their number. The sequence is valid until the State changes.
func (s *State) Keys(id int64) (keys iter.Seq[string], n int) {
	keys = func(yield func(string) bool) { eachKey(s.keys, id, yield) }
	for range keys {
		n++
	}
	return keys, n
}

// KeyFrom does the same as View.KeyFrom.
func (s *State) KeyFrom(id int64, from string) (key string, ok bool) {
	return keyFrom(s.keys, id, from)
}

// Move moves a key from one lease to another; 0 means none. If the new lease does not exist,
// the key becomes an orphan. The key is copied.
func (s *State) Move(key string, from, to int64) {
	if from == to {
		return
	}
	if from != 0 {
		if _, was := s.keys.Delete(hanging{from, key}); was {
			s.moved = true
		} else if _, was := s.orphans.Delete(hanging{from, key}); was {
			s.moved = true
		}
	}
	if to != 0 {
		keys := s.keys
		if _, ok := s.leases.Lookup(to); !ok {
			keys = s.orphans
		}
		keys.Set(hanging{to, strings.Clone(key)})
		s.moved = true
	}
}

// detachAll detaches all keys of a lease. The deletion of a range copies fewer nodes than a Move of each key.
func (s *State) detachAll(id int64) {
	if _, ok := s.KeyFrom(id, ""); !ok {
		return
	}
	end, highest := hanging{lease: id + 1}, id == math.MaxInt64
	if highest {
		end, _ = s.keys.Back()
	}
	s.keys.DrainOptions(hanging{lease: id}, end, btree.DrainOptions{NoReturn: true, MaxInclusive: highest})
}

// Publish returns the present leases, and the changes since the last call. The caller owns the
// slice.
func (s *State) Publish() (*View, []Change) {
	if s.moved {
		s.view = &View{leases: s.leases.Clone(), keys: s.keys.Clone()}
		if s.orphans.Len() > 0 {
			s.view.orphans = s.orphans.Clone()
		}
		s.moved = false
	}
	changes := s.changes
	s.changes = nil
	return s.view, changes
}
