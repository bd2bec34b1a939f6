package mvcc

import (
	"iter"
	"slices"

	"etcd.alt/internal/store"
)

// DeleteRange deletes the keys of a range and returns how many there were. If room is not nil, it returns
// their records, too.
func (u *Update) DeleteRange(key, end []byte, room *Room) (deleted int64, records Records, err error) {
	now, s, n := u.Now(), newSpan(key, end), 1
	if s.ranged {
		n = now.countSmallFirst(s)
	}
	if room != nil {
		list := now.appendLive(make([]found, 0, n), s, now.Revision)
		if records, err = u.records(list, room); err != nil {
			return 0, Records{}, err
		}
	}
	d := u.beginDeletion(n)
	// Deleted keys stay in the tree, so the walk is not disturbed.
	now.eachLive(s, now.Revision, func(f found) bool {
		d.delete(f.key)
		return true
	})
	return d.end(), records, nil
}

// countSmallFirst returns the number of live keys of a span. It begins with a short walk, because the sums of the tree
// take about as many cache misses as a whole leaf.
func (v *View) countSmallFirst(s span) (n int) {
	v.eachLive(s, v.Revision, func(found) bool {
		n++
		return n < fanout
	})
	if n < fanout {
		return n
	}
	return v.count(s, v.Revision)
}

// DeleteLeased deletes the n keys of a lease that ends. Moves does not return them. Sorted keys take the least time. The
// sequence must not use the Update.
func (u *Update) DeleteLeased(keys iter.Seq[string], n int) {
	d := u.beginDeletion(n)
	d.leaseEnds = true
	for key := range keys {
		d.delete(key)
	}
	d.end()
}

// deletion adds tombstones to the open entry. One entry may delete millions of keys while all other writes wait. So
// a deletion sizes its lists once, and searches the tree and changes its live counts once for each leaf.
type deletion struct {
	u                 *Update
	expected, deleted int
	leaseEnds         bool // the keys need no moves

	leaf      *node  // of the last key; nil before the first
	uncounted int    // deleted keys of leaf that the live counts still include
	lastKey   string // one of these keys
}

// beginDeletion prepares for an expected number of keys. The live counts of the tree are too high until deletion.end.
func (u *Update) beginDeletion(expected int) deletion {
	u.changes = slices.Grow(u.changes, expected)
	u.epochs.expect(expected, u.revision+1)
	return deletion{u: u, expected: expected}
}

// manyMoves is the number of moves from which a deletion expects a lease on each remaining key.
const manyMoves = 1024

// delete adds a tombstone to a key, if the key is live. The key is copied.
func (d *deletion) delete(key string) {
	slot, ok := d.find(key)
	if !ok || !d.leaf.headIn(slot).live() {
		return
	}
	u, old := d.u, d.leaf.headIn(slot)
	v := newVersion(store.Revision{Main: u.revision + 1, Sub: u.sub}, 0, 0, 0)
	record := appendKeyValue(make([]byte, 0, fieldSize(len(key))), key, 0, 0, 0, "", 0)
	own := view(record[len(record)-len(key):]) // all lists share this copy
	u.inUse += recordBytes(own, v)
	u.hang(own, v, old)
	d.leaf.setHeadIn(slot, v)
	u.epochs.add(own, v.main, -1)
	if was := old.lease(); was != 0 && !d.leaseEnds {
		if len(u.moves) >= manyMoves {
			u.moves = slices.Grow(u.moves, max(d.expected-d.deleted, 0))
		}
		u.moves = append(u.moves, Move{own, was, 0})
	}
	u.note(Change{Revision: v.revision(), Tombstone: true, Record: record, key: own, version: v})
	d.deleted, d.uncounted, d.lastKey = d.deleted+1, d.uncounted+1, own
}

// fetchAfter is the number of deleted keys of a leaf after which its other keys will probably follow.
const fetchAfter = 6

// find moves to the leaf for key. If the leaf has key, find returns its slot.
func (d *deletion) find(key string) (slot int, ok bool) {
	if d.leaf != nil {
		if slot, ok = d.leaf.find(key); ok {
			if d.uncounted == fetchAfter {
				for i := 0; i < len(d.leaf.heads); i += fetchedHeads {
					d.leaf.fetchHeads(i)
				}
			}
			return slot, true
		}
	}
	d.adjustCounts()
	d.leaf, slot, ok = d.u.keyspace.writer.root.place(key)
	return slot, ok
}

// adjustCounts subtracts the deleted keys of the leaf from the live counts.
func (d *deletion) adjustCounts() {
	if d.uncounted > 0 {
		d.u.keyspace.writer.add(d.lastKey, -d.uncounted, d.u.revision+1)
		d.uncounted = 0
	}
}

// end completes the live counts, and returns the number of deleted keys.
func (d *deletion) end() int64 {
	d.adjustCounts()
	return int64(d.deleted)
}
