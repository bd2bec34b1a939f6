package mvcc

import "sort"

// The hash of a compaction includes the old records that stay live. Old records are those at or below the revision of
// the compaction before. Usually few of them are lost between two compactions. The types of this file let the hash do
// work in proportion to the losses.

// survivors has the marks that a compaction's hash has made among its old records. Between two marks, the next hash
// has the same input, unless a record was lost there.
type survivors struct {
	revision int64 // of the compaction
	marks    []sumMark
	reuses   int // compactions since the last one that read all old records
}

// scrubEvery is the interval, in compactions, at which a hash reads all old records. This finds damage to records that
// no client reads.
const scrubEvery = 16

// survivorsOf returns the survivors of a compaction's finished hash. They have no marks if the next hash has to read all records.
func survivorsOf(h *hashing) survivors {
	s := survivors{revision: h.revision, marks: h.sum.marks}
	if before := &h.losses.survivors; len(before.marks) > 0 {
		s.reuses = before.reuses + 1
	}
	if s.reuses+1 >= scrubEvery {
		s.marks = nil
	}
	return s
}

// losses finds the old records that a compaction deletes. Only the goroutine of its hash uses it.
type losses struct {
	before, revision int64 // of the compaction before, and of this one
	// replacing has the versions that collect has not examined yet. It shares the memory of garbage.replaced, which
	// is safe because the sweep waits for the hash.
	replacing [][]replaced
	// suspects has a bit for the main revision of each lost record. Revisions may share a bit.
	suspects  []uint64
	survivors survivors
	changed   []bool // for each mark of the survivors: the stretch that ends there has lost a record
}

// suspectBits is the size of losses.suspects for each replaced version. So about one of 16 other records is a suspect, at most.
const suspectBits = 16

// prepareHash sets the losses of the hash of c, unless they are set. c must be the oldest compaction that is not swept.
func (u *Update) prepareHash(c *compaction) {
	if c.hashing.losses != nil {
		return
	}
	l := &losses{before: c.before, revision: c.revision}
	if c.before > 0 { // the first compaction has no old records
		l.replacing = u.garbage.replaced.parts()
	}
	// If a compaction without a hash came in between, its losses are not known any more.
	if u.survivors.revision == c.before {
		l.survivors = u.survivors
	}
	c.hashing.losses, u.survivors = l, survivors{}
}

// collect notes the losses from the next chunk of versions. It reports whether it must be called again.
func (l *losses) collect() (more bool) {
	marks := l.survivors.marks
	if l.suspects == nil {
		l.suspects, l.changed = make([]uint64, 1+len(l.replacing)*chunkLen*suspectBits/64), make([]bool, len(marks))
	}
	if len(l.replacing) == 0 {
		return false
	}
	for _, r := range l.replacing[0] {
		if r.version.main > l.revision {
			return false
		}
		old := r.version.older.Load()
		if !old.live() || old.main > l.before {
			continue
		}
		word, bit := l.suspect(old.main)
		*word |= bit
		if i := sort.Search(len(marks), func(i int) bool { return marks[i].revision >= old.main }); i < len(marks) {
			l.changed[i] = true
		}
	}
	l.replacing = l.replacing[1:]
	return len(l.replacing) > 0
}

// suspect returns the place of a main revision in suspects.
func (l *losses) suspect(main int64) (word *uint64, bit uint64) {
	return &l.suspects[main/64%int64(len(l.suspects))], 1 << (main % 64)
}

// spares reports whether the old records of a main revision surely stay live. collect must have returned false.
func (l *losses) spares(main int64) bool {
	word, bit := l.suspect(main)
	return *word&bit == 0
}

// unchanged returns the stretches of the survivors that have lost no record. collect must have returned false.
func (l *losses) unchanged() []stretch {
	marks := l.survivors.marks
	stretches := make([]stretch, 0, len(marks))
	for i := 1; i < len(marks); i++ {
		if !l.changed[i] {
			stretches = append(stretches, stretch{marks[i-1], marks[i]})
		}
	}
	return stretches
}
