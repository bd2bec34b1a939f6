package watch

import "etcd.alt/internal/mvcc"

// Steps in the index for one search. A step takes less time than the scan of one change.
const (
	searchSteps = 4096 // the first search for a set of watchers
	fewestSteps = 128  // the limit for a short history, which has a cheap scan
)

// search finds the changes of lagging watchers in the index. Without it, each stream would scan the history of all keys. The
// index has no order of revisions, so a search visits all watched keys and all their new versions, and may cost more than a scan.
//
// Searches are therefore paid for with the changes of other keys that were scanned or skipped. Together they take no more steps
// than searchSteps plus the number of these changes, except before a wide revision (wide.go).
type search struct {
	agenda mvcc.Agenda // the result of the last search
	credit int         // the steps that further searches may take
	cost   int         // the expected steps of the next search
	width  int64       // the changes of other keys in each revision of the last scan
}

// mostCredit keeps search.credit from overflowing. A restore may leave a gap of billions of revisions.
const mostCredit = 1 << 28

// earn adds changes of other keys to the credit.
func (s *search) earn(changes int64) { s.credit = int(min(int64(s.credit)+changes, mostCredit)) }

// scanned is called after a scan of some revisions, with the number of changes of other keys in them.
func (s *search) scanned(others, revisions int64) {
	s.earn(others)
	s.width = others / max(revisions, 1)
}

// renew makes a new agenda if the credit allows, and reports whether that has succeeded. from is the lowest cursor of the watchers.
// wide is the number of changes that the next scan is known to meet. It adds to the credit of this search only.
func (s *search) renew(v *mvcc.View, list []*watcher, from, wide int64) bool {
	scan := min(v.Revision-from, mostCredit) * max(s.width, 1) // about the changes that are left
	steps := int(min(int64(s.credit), max(scan, fewestSteps)) + min(wide, mostCredit))
	if steps <= s.cost || from <= v.Compacted {
		return false
	}
	interests := func(yield func(mvcc.Interest) bool) {
		for _, w := range list {
			if key, end := w.keys(); !yield(mvcc.Interest{Key: key, End: end, From: w.next}) {
				return
			}
		}
	}
	var left int
	s.agenda, left = v.Agenda(interests, from, steps)
	s.cost = steps - left
	s.credit = max(0, s.credit-s.cost)
	s.earn(s.agenda.Skipped())
	if !s.agenda.Covers(v, from) {
		s.cost *= 2
		return false
	}
	return true
}
