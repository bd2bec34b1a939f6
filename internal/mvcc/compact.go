package mvcc

import (
	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
)

// garbage has the records that compactions delete, in the order of the revisions at which they
// become due. So a sweep works from the front and never searches.
type garbage struct {
	// replaced has versions that have replaced an older one. The older one becomes due when the
	// compacted revision reaches the version.
	replaced queue[replaced]
	// tombstones become due when the compacted revision is above them. A tombstone at the compacted revision
	// is kept for watchers that start at that revision.
	tombstones queue[tombstone]
	deleted    tombstoneMemory
	// The running totals of the two queues, up to the last element that a compaction has made due.
	replacedTotal, tombstoneTotal int64
	// compactions has the compactions that are not swept yet.
	compactions []compaction
	// written is the number of new versions since the last slice of a sweep, or since a slice became possible. While
	// a later compaction waits, it includes those that exceeded the growth of earlier slices.
	written int
}

// replaced is a version that has replaced another one. total is a running sum: the size of the records
// replaced by this version and by all versions pushed before it.
type replaced struct {
	version *version
	total   int64
}

type tombstone struct {
	key     string
	version *version
	total   int64
}

// recordBytes returns the bytes in use for a version: its encoded KeyValue, 17 for its revision, and
// 1 more for a tombstone.
func recordBytes(key string, v *version) int64 {
	const revisionKey, mark = 17, 1
	if !v.live() {
		return revisionKey + mark + int64(fieldSize(len(key)))
	}
	return revisionKey + int64(v.size)
}

// push records the garbage that v causes by replacing old. Versions arrive in the order of
// their revisions.
func (g *garbage) push(key string, v, old *version) {
	g.written++
	if old != nil {
		g.pushReplaced(v, replacedBytes(key, old))
	}
	if !v.live() {
		g.pushTombstone(key, v)
	}
}

// replacedBytes returns the bytes that old adds to the total of the queue replaced. The record of a tombstone is counted in the
// other queue.
func replacedBytes(key string, old *version) int64 {
	if !old.live() {
		return 0
	}
	return recordBytes(key, old)
}

// pushReplaced records that v has replaced a version with these replacedBytes.
func (g *garbage) pushReplaced(v *version, bytes int64) {
	total := g.replacedTotal
	if last := g.replaced.last(); last != nil {
		total = last.total
	}
	g.replaced.push(replaced{v, total + bytes})
}

// pushTombstone records a tombstone. It keeps key, which must not be part of a much larger allocation.
func (g *garbage) pushTombstone(key string, v *version) {
	total := g.tombstoneTotal
	if last := g.tombstones.last(); last != nil {
		total = last.total
	}
	g.tombstones.push(tombstone{key, v, total + recordBytes(key, v)})
	g.deleted.add(key, v.main)
}

// compact returns the bytes of the records that become due at revision.
func (g *garbage) compact(revision int64) (bytes int64) {
	if r := g.replaced.lastOf(func(r *replaced) bool { return r.version.main <= revision }); r != nil {
		bytes += r.total - g.replacedTotal
		g.replacedTotal = r.total
	}
	if t := g.tombstones.lastOf(func(t *tombstone) bool { return t.version.main < revision }); t != nil {
		bytes += t.total - g.tombstoneTotal
		g.tombstoneTotal = t.total
	}
	return bytes
}

// hashedCompactions limits the backlog of hashing. A compaction gets no hash if this many earlier ones are not
// fully swept yet.
const hashedCompactions = 2

// compaction is a compaction that is not swept yet.
type compaction struct {
	revision int64
	before   int64 // the compacted revision before it
	hashed   bool  // its hash is computed before the sweep
	hashing  *hashing
	detached *detachedHash // nil unless DetachHash has handed out the hash
}

// Compact deletes the history before revision. After the next Publish, reads of that history fail. Sweep
// frees its space. Errors: errs.Compacted, errs.FutureRev.
func (u *Update) Compact(revision int64) error {
	switch {
	case revision <= u.compacted:
		return errs.Compacted
	case revision > u.revision:
		return errs.FutureRev
	}
	g := &u.garbage
	if len(g.compactions) <= 1 {
		g.written = 0
	}
	g.compactions = append(g.compactions, compaction{
		revision: revision,
		before:   u.compacted,
		hashed:   !u.unhashed && revision > 0 && len(g.compactions) < hashedCompactions,
	})
	u.inUse -= g.compact(revision)
	u.compacted = revision
	return nil
}

// SkipHashes makes later compactions leave no hash, so that they read no records. Use it for a keyspace that is not
// compared with other members.
func (u *Update) SkipHashes() { u.unhashed = true }

// expectHashes publishes the views in which the waiting compactions will be hashed.
func (u *Update) expectHashes(t tree) {
	for i := range u.garbage.compactions {
		c := &u.garbage.compactions[i]
		if c.hashed && c.hashing == nil {
			v := u.view(t)
			v.Compacted = c.before
			c.hashing = v.newHashing(c.revision, true)
			c.hashing.known = u.written.between(c.before, c.revision)
			u.keyspace.hashes.expect(c.revision, v)
		}
	}
	u.written.forget(u.compacted)
}

// Sweep processes up to n versions of the garbage of compactions, or more if writes outrun it. It hashes them for Hash,
// removes them from the index, and deletes their records through b. The caller commits b before the next compaction is hashed.
// It reports whether there is more to do now. Everything up to the compaction must be
// published. Versions that a pinned reader or a detached hash needs are left for later. An error is a
// failure of the store.
//
// The older versions of a key are deleted before its tombstone. Otherwise a crash in between
// would restore the key.
func (u *Update) Sweep(b *store.Batch, n int) (more bool, err error) {
	g := &u.garbage
	if len(g.compactions) == 0 {
		return false, nil
	}
	front := &g.compactions[0]
	if front.hashed {
		u.prepareHash(front)
		if done, err := front.stepHash(n); err != nil || !done {
			return front.detached == nil, err
		}
		u.keyspace.hashes.keep(front.hashing.result())
		u.survivors = survivorsOf(front.hashing)
		front.hashed, front.hashing, front.detached = false, nil, nil
		g.written = 0
	}
	more = u.sweepTo(front.revision, b, n)
	if !g.due(front.revision) {
		u.keyspace.shortcuts.trim(front.revision)
		g.compactions = g.compactions[1:]
		u.swept.Compactions++
		more = len(g.compactions) > 0
	}
	return more, nil
}

// Bounds of a slice of a sweep.
const (
	// sweepLeaves is how many leaves a slice may copy to remove deleted keys, if nothing is written. A copy allocates
	// kilobytes, and a garbage collection makes the goroutine work for each byte.
	sweepLeaves = 16
	// mostGrowth limits the writes that make a slice larger, as a multiple of its usual size.
	mostGrowth = 8
)

// nextSlice returns how many versions the next slice may delete, and how many leaves it may copy. n is the usual number of
// versions. A busy member sweeps one slice for each batch. So if a later compaction is waiting, the slice grows by twice
// the garbage that the batch may have made.
func (g *garbage) nextSlice(n int) (versions, leaves int) {
	written := g.written
	if len(g.compactions) == 1 {
		g.written = 0
		return n, sweepLeaves + written/4
	}
	written = min(written, mostGrowth*n)
	g.written -= written
	return n + 2*written, sweepLeaves + 2*written
}

// sweepTo deletes a slice of the versions that are due at revision, and reports whether more can be
// deleted now.
func (u *Update) sweepTo(revision int64, b *store.Batch, n int) (more bool) {
	c, g := u.keyspace.pins.below(revision), &u.garbage
	if !g.due(c) {
		g.written = 0
		return false
	}
	// sweeping never decreases, although a later pin may be lower: swept versions are missing for new
	// readers, too.
	u.keyspace.sweeping.Store(max(c, u.keyspace.sweeping.Load()))
	// A concurrent pin either has read the new value of sweeping, or is found here.
	c = u.keyspace.pins.below(c)
	n, leaves := g.nextSlice(n)
	for ; n > 0 && !g.replaced.empty() && g.replaced.front().version.main <= c; n-- {
		v := g.replaced.pop().version
		// The record of a tombstone is deleted by the next loop.
		if old := v.older.Swap(nil); old.live() {
			b.DeleteRecord(old.revision(), false, int(old.size))
			u.swept.Records++
		}
	}
	for ; n > 0 && leaves > 0 && !g.tombstones.empty() && g.tombstones.front().version.main < c; n-- {
		t := g.tombstones.pop()
		g.deleted.remove(t.key)
		b.DeleteRecord(t.version.revision(), true, fieldSize(len(t.key)))
		u.swept.Records++
		if u.keyspace.writer.get(t.key) == t.version && u.keyspace.writer.remove(t.key) {
			leaves--
		}
	}
	return g.due(c)
}

// Swept counts the work of sweeps since the keyspace was loaded: deleted records, and
// compactions that are swept completely.
type Swept struct{ Records, Compactions uint64 }

// Swept returns the counters. It must not run concurrently with Sweep.
func (u *Update) Swept() Swept { return u.swept }

// SweptTo returns the compacted revision up to which everything is swept.
func (u *Update) SweptTo() int64 {
	if len(u.garbage.compactions) > 0 {
		return u.garbage.compactions[0].before
	}
	return u.compacted
}

// SweepDue reports whether any compaction is not fully swept, even if a pin blocks the sweep for now.
func (u *Update) SweepDue() bool { return len(u.garbage.compactions) > 0 }

// due reports whether a sweep up to c has work.
func (g *garbage) due(c int64) bool {
	return (!g.replaced.empty() && g.replaced.front().version.main <= c) ||
		(!g.tombstones.empty() && g.tombstones.front().version.main < c)
}
