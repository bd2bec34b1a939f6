package mvcc

import "sort"

// survivors has the marks of a compaction's hash, for the hash of the next compaction. Both include the records that
// earlier compactions have left, and most of these are the same. So the next hash reads only the stretches in which a
// record was replaced or deleted meanwhile.
type survivors struct {
	// revision is that of the compaction. The marks include the records that were live at it.
	revision int64
	marks    []sumMark
	// reuses counts the compactions since the last one that read all records.
	reuses int

	// The fields from here on are set by passSurvivors.
	until    int64        // the revision of the next compaction
	replaced [][]replaced // the versions above revision that are not compared yet
	changed  []bool       // for each mark: the stretch that ends there has lost a record
}

// scrubEvery is the interval, in compactions, at which a hash reads all survivors. This finds damage to records that
// no client reads.
const scrubEvery = 16

// survivorsOf returns the survivors of a finished hash, or nil if the next hash has to read all records.
func survivorsOf(h *hashing) *survivors {
	if h.reuses+1 >= scrubEvery || len(h.sum.marks) < 2 {
		return nil
	}
	return &survivors{revision: h.revision, marks: h.sum.marks, reuses: h.reuses}
}

// passSurvivors gives the survivors to the hash of c, which is the oldest compaction that is not swept. It must be
// called before the first step of that hash. Further calls do nothing.
func (u *Update) passSurvivors(c *compaction) {
	s := u.survivors
	u.survivors = nil
	// If a compaction without a hash came in between, the records that it has deleted are not known any more.
	if s == nil || s.revision != c.before {
		return
	}
	s.until, s.replaced, s.changed = c.revision, u.garbage.replaced.parts(), make([]bool, len(s.marks))
	c.hashing.survivors, c.hashing.reuses = s, s.reuses+1
}

// compare finds the stretches of some more replaced records. It reports whether it must be called again.
func (s *survivors) compare() (more bool) {
	if len(s.replaced) == 0 {
		return false
	}
	for _, r := range s.replaced[0] {
		if r.version.main > s.until {
			return false
		}
		if old := r.version.older.Load(); old.live() && old.main <= s.marks[len(s.marks)-1].revision {
			s.changed[sort.Search(len(s.marks), func(i int) bool { return s.marks[i].revision >= old.main })] = true
		}
	}
	s.replaced = s.replaced[1:]
	return len(s.replaced) > 0
}

// unchanged returns the stretches that have all their records. compare must have returned false.
func (s *survivors) unchanged() []stretch {
	stretches := make([]stretch, 0, len(s.marks))
	for i := 1; i < len(s.marks); i++ {
		if !s.changed[i] {
			stretches = append(stretches, stretch{s.marks[i-1], s.marks[i]})
		}
	}
	return stretches
}
