package mvcc

import (
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
)

// Hash is the hash of the keyspace at a revision.
type Hash struct {
	Hash uint32
	// Revision is the hashed revision. Compacted is the compacted revision at that time, or
	// -1 for none.
	Revision, Compacted int64
	// Disputed means that earlier versions of this program compute another hash from the same records. That applies
	// to the hash of a compaction that leaves no key.
	Disputed bool
	// Marked means that the store has a marker, which the first released version of this program does not hash; see Marker.
	Marked bool
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Hash returns the hash of the keyspace at a revision; 0 means the newest one. All members compute the same
// hash: CRC-32C over the word "key", and then over the revision and the encoded KeyValue of each record that a
// compaction at Compacted leaves, in the order of the revisions. The hash does not depend on the progress of the
// sweep.
//
// For the revision of a recent compaction (up to keptHashes of them), it returns the hash from before that
// compaction, unless it is Disputed. These hashes are kept in memory. Errors: errs.Compacted, errs.FutureRev, errs.TooManyRequests,
// ErrStale, or a failure of the store.
func (v *View) Hash(revision int64) (Hash, error) {
	return v.HashWhile(revision, func() error { return nil })
}

// HashWhile is like Hash. It calls wanted before each step, every few milliseconds. If wanted returns an
// error, HashWhile stops and returns it.
func (v *View) HashWhile(revision int64, wanted func() error) (Hash, error) {
	compaction := false
	if revision > 0 {
		switch kept, under := v.keyspace.hashes.find(revision); {
		case kept != nil:
			return *kept, nil
		case under != nil:
			v, compaction = under, true
		}
	}
	rev := revision
	switch {
	case rev == 0:
		rev = v.Revision
	case rev > v.Revision:
		return Hash{}, errs.FutureRev
	case rev > 0 && rev < v.Compacted:
		return Hash{}, errs.Compacted
	case rev < 0:
		// There are no records at a negative revision. Such requests have always succeeded.
		return Hash{Hash: crc32.Checksum([]byte("key"), castagnoli), Revision: rev, Compacted: v.Compacted}, nil
	}
	pin := v.keyspace.pins.add(v.Compacted, false)
	if pin == nil {
		return Hash{}, errs.TooManyRequests
	}
	defer v.keyspace.pins.remove(pin)
	// A sweep that began before the pin was set may have passed it.
	if v.keyspace.sweeping.Load() > v.Compacted {
		return Hash{}, ErrStale
	}
	h := v.newHashing(rev, compaction)
	for {
		if err := wanted(); err != nil {
			return Hash{}, err
		}
		if done, err := h.step(hashRecords); done || err != nil {
			return h.result(), err
		}
	}
}

// HashRunning reports whether the hash of a compaction at revision was handed out by DetachHash, and is not complete.
// Until it is, Hash reads all records for that revision.
func (v *View) HashRunning(revision int64) bool {
	return revision > 0 && v.keyspace.hashes.running.Load() == revision
}

// hashing is an unfinished hash. The versions of its view must not be swept until it is done, so
// that the set of records to hash does not change. Between its steps it keeps no cursor of the
// store open.
type hashing struct {
	view     *View
	revision int64
	// compaction means that the hash belongs to a compaction at revision.
	compaction, disputed bool
	// A record at or below the compacted revision is hashed only if it is its key's live version at
	// liveAt. The first step sets it.
	liveAt int64
	begun  bool
	marker int64          // the revision of the marker until it is hashed; 0 for none
	next   store.Revision // the first record of the next step
	last   int64          // the main revision of the last record that was read
	sum    runningSum     // in a compaction, it has marks up to the compacted revision

	// The records of these stretches are not read. They are in the order of their revisions, and not hashed yet.
	known []stretch
	// losses is set for the hash that precedes a sweep. The first steps collect them, and read no record.
	losses    *losses
	collected bool
}

// newHashing prepares to hash the view at revision. It takes no time: Publish calls it.
func (v *View) newHashing(revision int64, compaction bool) *hashing {
	return &hashing{view: v, revision: revision, compaction: compaction}
}

// begin is the beginning of the first step.
func (h *hashing) begin() {
	h.begun, h.liveAt = true, h.revision
	h.sum.sum = crc32.Checksum([]byte("key"), castagnoli)
	h.mark(0)
	h.marker = h.view.keyspace.marker
	if h.marker != 0 || h.view.anyLive(h.revision) {
		return
	}
	// No key exists at revision. Upstream then hashes the records that were live at the compacted revision, except
	// in a compaction.
	if h.compaction {
		h.disputed = h.view.Compacted > 0
	} else {
		h.liveAt = min(h.view.Compacted, h.revision)
	}
}

// anyLive reports whether any key exists at revision. It walks the tree if the epochs do not reach back to revision.
func (v *View) anyLive(revision int64) bool {
	if net, ok := v.epochs.since(span{ranged: true, open: true}, revision); ok {
		return v.tree.len() > net
	}
	found := false
	v.tree.each(func(_ string, head *version) bool {
		found = head.liveAt(revision) != nil
		return !found
	})
	return found
}

// Limits of a step: the number and the bytes of its records, and the number of revisions it covers. A revision
// counts even if the store has no record for it. Old revisions are sparse, and a restore may leave a gap of
// billions, so a step covers at least the part 1/hashShare of the remaining revisions.
const (
	hashRecords = 1 << 10
	hashBytes   = 1 << 20
	hashWindow  = 4096
	hashShare   = 1024
)

// step hashes up to n more records and reports whether there are no more.
func (h *hashing) step(n int) (done bool, err error) {
	if !h.begun {
		h.begin()
	}
	if h.losses != nil && !h.collected {
		if h.losses.collect() {
			return false, nil
		}
		h.known, h.collected = append(h.losses.unchanged(), h.known...), true
	}
	window := max(hashWindow, (h.revision-h.next.Main)/hashShare)
	end := store.Revision{Main: min(h.next.Main+window, h.revision+1)}
	if whole, err := h.read(end, n); !whole || err != nil {
		return false, err
	}
	switch {
	case h.next.Main >= end.Main: // a known stretch has led there
	case h.reachesKnown(end.Main):
		h.skipKnown(n)
	default:
		h.reach(end.Main)
		h.next = end
	}
	return h.next.Main > h.revision, nil
}

// read hashes up to n records or known stretches from h.next on. It reports whether no record is left below end.
func (h *hashing) read(end store.Revision, n int) (whole bool, err error) {
	records := h.view.keyspace.store.Records(h.next, end)
	defer records.Close()
	for bytes := 0; records.Next(); {
		r := records.Revision()
		if h.next = r; n == 0 || bytes > hashBytes {
			return false, nil
		}
		if h.reachesKnown(r.Main) {
			n -= h.skipKnown(n)
			records.SkipTo(h.next)
			continue
		}
		if r.Main > h.last {
			h.reach(r.Main)
			h.last = r.Main
		}
		record, err := records.Value()
		n, bytes = n-1, bytes+len(record)
		if err == nil {
			err = h.add(r, records.Tombstone(), record)
		}
		if err != nil {
			return false, fmt.Errorf("mvcc: hash: revision %d.%d: %w", r.Main, r.Sub, err)
		}
	}
	if err := records.Close(); err != nil {
		return false, fmt.Errorf("mvcc: hash: %w", err)
	}
	return true, nil
}

// reachesKnown reports whether the next known stretch begins at or before a revision.
func (h *hashing) reachesKnown(revision int64) bool {
	return len(h.known) > 0 && h.known[0].from.revision < revision
}

// skipKnown hashes the next known stretch, and those that follow it without a gap, n at most. It returns their
// number. All records before them must be hashed.
func (h *hashing) skipKnown(n int) (skipped int) {
	h.next = store.Revision{Main: h.known[0].from.revision + 1}
	h.reach(h.next.Main)
	for ; skipped < n && h.reachesKnown(h.next.Main); skipped++ {
		known := h.known[0]
		h.known = h.known[1:]
		h.sum.addStretch(known)
		if h.marker <= known.to.revision {
			h.marker = 0 // the stretch includes it
		}
		h.mark(known.to.revision)
		h.next.Main = known.to.revision + 1
	}
	return skipped
}

// reach is called when all records below the revision next are hashed, and no other. It hashes the marker if that is due.
func (h *hashing) reach(next int64) {
	if h.marker != 0 && h.marker < next {
		h.sum.add(store.Revision{Main: h.marker}, false, nil)
		h.marker = 0
	}
	h.mark(next - 1)
}

// mark keeps the state after a revision for the next compaction. Above the compacted revision, the hash includes
// records that the next one leaves out.
func (h *hashing) mark(revision int64) {
	if h.compaction && revision <= h.view.Compacted {
		h.sum.mark(revision)
	}
}

// add hashes a record. At or below the compacted revision it skips tombstones, and versions that
// are not live at h.liveAt.
func (h *hashing) add(r store.Revision, tombstone bool, record []byte) error {
	switch {
	case r.Main > h.view.Compacted:
	case tombstone:
		return nil
	case h.losses == nil || !h.losses.spares(r.Main): // a search of the index costs more than all the rest
		kv, err := decodeKeyValue(record)
		if err != nil {
			return err
		}
		if v := h.view.get(view(kv.key), h.liveAt); v == nil || v.revision() != r {
			return nil
		}
	}
	h.sum.add(r, tombstone, record)
	return nil
}

func (h *hashing) result() Hash {
	return Hash{Hash: h.sum.sum, Revision: h.revision, Compacted: h.view.Compacted, Disputed: h.disputed, Marked: h.view.keyspace.marker != 0}
}

// keptHashes is the number of compacted revisions with a hash in memory.
const keptHashes = 10

// hashes has the hashes of the last compactions. Any goroutine may read them.
type hashes struct {
	running atomic.Int64 // the revision of the compaction with a detached hash; 0 for none

	mu struct {
		sync.Mutex
		kept []Hash // oldest first
		// coming has the views from before the compactions that are not hashed yet, by
		// compacted revision.
		coming map[int64]*View
	}
}

// find returns the hash for the compaction at revision, or the view from which it will be
// computed. Both results are nil if neither exists.
func (h *hashes) find(revision int64) (*Hash, *View) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := len(h.mu.kept) - 1; i >= 0; i-- {
		if one := h.mu.kept[i]; one.Revision == revision {
			return &one, nil
		}
	}
	return nil, h.mu.coming[revision]
}

func (h *hashes) expect(revision int64, v *View) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.coming == nil {
		h.mu.coming = map[int64]*View{}
	}
	h.mu.coming[revision] = v
}

func (h *hashes) keep(one Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running.Store(0)
	delete(h.mu.coming, one.Revision)
	h.mu.kept = append(h.mu.kept, one)
	if n := len(h.mu.kept) - keptHashes; n > 0 {
		h.mu.kept = slices.Delete(h.mu.kept, 0, n)
	}
}
