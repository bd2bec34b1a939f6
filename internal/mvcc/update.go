package mvcc

import (
	"encoding/binary"

	"etcd.alt/internal/store"
)

// Change is one version that an Update made. Watchers get it as an event.
type Change struct {
	Revision  store.Revision
	Tombstone bool
	// Record is the encoded KeyValue from the store; that of a tombstone has only the key. It
	// is shared and never changed.
	Record []byte

	key     string // valid as long as Record
	version *version
}

// Key returns the changed key.
func (c *Change) Key() string { return c.key }

// Move is a key that has moved from one lease to another. 0 means no lease.
type Move struct {
	Key      string // shared, and never changed
	From, To int64
}

// Moves returns the keys that have changed leases since the last call, in order, except those of DeleteLeased.
// After Load it returns all keys with leases. The slice is valid until the next change.
func (u *Update) Moves() []Move {
	moves := u.moves
	if u.moves = moves[:0]; cap(moves) > mostSpareChanges {
		u.moves = nil
	}
	return moves
}

// Update is the keyspace with the changes that are not published yet. Only the state machine uses it. The
// state machine applies entries, and calls End after each. Then it writes the changes to the store with Save,
// and calls Publish when they are committed.
//
// Readers of published views do not see its changes.
type Update struct {
	keyspace    *Keyspace
	revision    int64 // newest closed revision
	sub         int64 // changes of the open entry so far
	recordBytes int   // of the unpublished changes
	compacted   int64
	saved       int64    // the compacted revision in the store
	changes     []Change // since the last Publish, in order
	published   []Change // the changes of the last Publish
	moves       []Move   // since the last Moves
	garbage     garbage
	epochs      epochs
	written     runningSum // of all records since Load, so that the hash of a compaction need not read its new records
	survivors   survivors  // of the last compaction with a hash, until the next hash begins
	entry       []byte     // scratch buffer of Save
	inUse       int64      // bytes of the records that no compaction has made garbage
	swept       Swept
	unhashed    bool       // see SkipHashes
	later       []*Listing // listings that get their view at the next Publish
}

// Save writes the changes since the last Publish to b. The caller must commit b before Publish.
func (u *Update) Save(b *store.Batch) {
	entryBytes := 0
	for i := range u.changes {
		entryBytes += len(u.changes[i].key) + mostEntryOverhead(u.changes[i].Tombstone)
	}
	b.Grow(len(u.changes), entryBytes)
	for i := range u.changes {
		c := &u.changes[i]
		u.entry = appendEntry(u.entry[:0], c.key, c.version)
		b.SetRecord(c.Revision, c.Tombstone, c.Record, u.entry)
	}
	if u.compacted != u.saved {
		b.SetMeta(compactedMeta, binary.BigEndian.AppendUint64(nil, uint64(u.compacted)))
		u.saved = u.compacted
	}
}

// Revision returns the newest revision. If the open entry has changed something, this is the
// revision of the entry.
func (u *Update) Revision() int64 {
	if u.sub > 0 {
		return u.revision + 1
	}
	return u.revision
}

// Pending returns how many changes the open entry has made.
func (u *Update) Pending() int64 { return u.sub }

// changeBytes is the approximate memory of a change without its record: the Change, its version, and its place in the store's batch.
const changeBytes = 160

// UnpublishedBytes returns the approximate memory of the changes since the last Publish.
func (u *Update) UnpublishedBytes() int { return u.recordBytes + changeBytes*len(u.changes) }

// note adds a change to the open entry.
func (u *Update) note(c Change) {
	u.changes = append(u.changes, c)
	u.recordBytes += len(c.Record)
	u.sub++
}

// InUse is like View.InUse, with the changes of the open entry.
func (u *Update) InUse() int64 { return u.inUse }

// End closes an entry. All its changes have the same revision. It returns the newest revision
// after the entry.
func (u *Update) End() int64 {
	if u.sub > 0 {
		u.revision++
		u.sub = 0
	}
	return u.revision
}

// mostSpareChanges is the largest capacity at which a slice of changes or moves is reused.
const mostSpareChanges = 1 << 14

// Changes returns the changes of the last Publish, in order. The slice is valid until the next
// Publish; the records may be kept. Call it once for each Publish: the Update keeps no long list.
func (u *Update) Changes() []Change {
	changes := u.published
	if cap(changes) > mostSpareChanges {
		u.published = nil
	}
	return changes
}

// Publish returns the view after all closed entries. The changes must be in the store by now.
// Changes returns them.
func (u *Update) Publish() *View {
	u.written.addChanges(u.changes)
	u.keyspace.cache.follow(u.inUse)
	for i := range u.changes {
		c := &u.changes[i]
		if !c.Tombstone {
			u.keyspace.cache.admit(c.version)
		}
	}
	if cap(u.published) > mostSpareChanges {
		u.published = nil
	}
	clear(u.published)
	u.changes, u.published, u.recordBytes = u.published[:0], u.changes, 0
	t := u.keyspace.writer.publish(u.revision)
	u.expectHashes(t)
	v := u.view(t)
	u.attach(v)
	return v
}

// view returns the Update as a view over t.
func (u *Update) view(t tree) *View {
	return &View{
		Revision: t.revision, Compacted: u.compacted, InUse: u.inUse, TombstoneMemory: u.garbage.deleted.below(t.revision),
		keyspace: u.keyspace, tree: t, epochs: u.epochs,
	}
}

// Now returns the Update as a view, with the changes of the open entry. It is valid until the
// next change.
func (u *Update) Now() *View {
	v := u.view(tree{root: u.keyspace.writer.root, revision: u.Revision()})
	v.unpublished = true
	return v
}

// RunningRead returns a number that identifies the running read or read-ahead of the Update or of its view from Now, or 0 if
// there is none. Any goroutine may call it.
func (u *Update) RunningRead() uint64 {
	if n := u.keyspace.updateReads.Load(); n%2 == 1 {
		return n
	}
	return 0
}

// Get returns the present record of key, or nil if it does not exist.
func (u *Update) Get(key []byte) ([]byte, error) {
	v := u.keyspace.writer.get(view(key))
	if !v.live() {
		return nil, nil
	}
	return u.keyspace.loadForUpdate(v)
}

// Exists reports whether key exists, and returns its lease.
func (u *Update) Exists(key []byte) (lease int64, ok bool) {
	v := u.keyspace.writer.get(view(key))
	if !v.live() {
		return 0, false
	}
	return v.lease(), true
}

// Put writes key. The slices are copied.
func (u *Update) Put(key, val []byte, lease int64) {
	rev := store.Revision{Main: u.revision + 1, Sub: u.sub}
	w := u.keyspace.writer
	leaf, slot, known := w.root.place(view(key))
	var old *version
	if known {
		old = leaf.headIn(slot)
	}
	create, count := rev.Main, int64(1)
	var was int64 // the lease before
	if old.live() {
		create, count, was = old.create, old.count+1, old.lease()
	}
	v := newVersion(rev, create, count, lease)
	kv := newKeyValue(key, create, rev.Main, count, val, lease)
	v.size = uint32(len(kv))
	at := fieldSize(len(key)) - len(key) // where the key is in the record
	v.cached.Store(&value{kv: kv})       // not in the cache's queue, so it stays until Publish
	u.inUse += recordBytes(view(key), v)
	u.hang(view(key), v, old)
	if known {
		leaf.setHeadIn(slot, v)
	} else {
		w.insert(view(key), v)
	}
	if known && !old.live() {
		w.add(view(key), 1, v.main)
	}
	if !old.live() {
		u.epochs.add(string(key), v.main, 1)
	}
	if lease != was {
		u.moves = append(u.moves, Move{view(kv[at : at+len(key)]), was, lease})
	}
	u.note(Change{Revision: v.revision(), Record: kv, key: view(kv[at : at+len(key)]), version: v})
}

// hang links v, which is not visible yet, in front of old, and records the resulting garbage. If v is a tombstone, hang
// keeps key.
func (u *Update) hang(key string, v, old *version) {
	v.older.Store(old)
	u.garbage.push(key, v, old)
}
