package mvcc

import (
	"iter"
	"math"
	"slices"
	"weak"

	"etcd.alt/internal/store"
)

// agendaChanges limits the changes of an Agenda, unless they belong to one revision. Each takes 16 bytes.
const agendaChanges = 1024

// Agenda lists the changes of some keys in a span of revisions, so that View.ListedChanges can skip all others. It stays
// valid in later views of its keyspace, and keeps no view in memory. The zero Agenda covers no revision.
type Agenda struct {
	keyspace    weak.Pointer[Keyspace]
	from, until int64            // the span is [from, until)
	changes     []store.Revision // ascending
}

// Covers reports whether the agenda has all changes of its keys at a revision of v.
func (a *Agenda) Covers(v *View, revision int64) bool {
	return a.from <= revision && revision < a.until && a.keyspace.Value() == v.keyspace
}

// Skipped returns the least number of revisions in the span that have no listed change.
func (a *Agenda) Skipped() int64 { return max(0, a.until-a.from-int64(len(a.changes))) }

// Interest names a key or a range as a request does, and the first revision of interest.
type Interest struct {
	Key, End []byte
	From     int64
}

// Agenda lists the changes from a revision on. If there are too many, its span ends before the newest revision. It uses only
// the index, where each interest, key and version takes one of the steps. left is the number of unused steps.
//
// If the steps do not suffice, or a compaction has reached from, the results are the zero values.
func (v *View) Agenda(interests iter.Seq[Interest], from int64, steps int) (a Agenda, left int) {
	a, left = Agenda{keyspace: weak.Make(v.keyspace), from: from, until: v.Revision + 1}, steps
	room := 2 * agendaChanges
	add := func(r store.Revision) {
		if r.Main >= a.until {
			return
		}
		if a.changes = append(a.changes, r); len(a.changes) >= room {
			a.trim()
			room = 2 * max(agendaChanges, len(a.changes))
		}
	}
	for in := range interests {
		before := max(from, in.From) - 1
		visit := func(_ string, head *version) bool {
			for left--; left >= 0 && head.after(before); left-- {
				add(head.revision())
				head = head.older.Load()
			}
			return left >= 0
		}
		if left--; left < 0 {
			break
		}
		if s := newSpan(in.Key, in.End); s.ranged {
			v.tree.ascend(s, math.MinInt64, visit)
		} else {
			visit(s.lo, v.tree.get(s.lo))
		}
	}
	// A deletion at the compacted revision is still a change, but its key may have left the index.
	if left < 0 || from <= v.Compacted || from <= v.keyspace.sweeping.Load() {
		return Agenda{}, 0
	}
	a.trim()
	a.changes = slices.Clone(a.changes) // frees the spare capacity
	return a, left
}

// trim sorts the changes. If there are too many, it ends the span after the last revision that fits completely, or after the
// first one with a change.
func (a *Agenda) trim() {
	slices.SortFunc(a.changes, store.Revision.Compare)
	if a.changes = slices.Compact(a.changes); len(a.changes) > agendaChanges {
		a.until = max(a.changes[agendaChanges].Main, a.changes[0].Main+1)
		a.changes = a.changes[:a.index(a.until)]
	}
}

// Large reports whether the agenda has more changes than usual, which then belong to one revision.
func (a *Agenda) Large() bool { return len(a.changes) > agendaChanges }

// index returns the position of the first change at or after a revision.
func (a *Agenda) index(revision int64) int {
	i, _ := slices.BinarySearchFunc(a.changes, store.Revision{Main: revision}, store.Revision.Compare)
	return i
}

// seekSteps is about the number of steps of a cursor that take as long as one seek.
const seekSteps = 8

// ListedChanges is like Changes, but reads only the changes of an agenda, up to the end of its span. The agenda must cover from.
// If a sweep has deleted a listed change, wanted may be called for others.
func (v *View) ListedChanges(a *Agenda, from int64, bytes int, wanted func(key string) bool, fn func(*Change) bool) (next int64, err error) {
	listed := a.changes[a.index(from):]
	advance := func(records *store.Records) bool {
		if len(listed) == 0 || !records.Next() {
			return false
		}
		due := listed[0]
		listed = listed[1:]
		for steps := int64(0); records.Revision().Compare(due) < 0; steps++ {
			if max(steps, due.Main-records.Revision().Main) >= seekSteps {
				records.SkipTo(due)
			}
			if !records.Next() {
				return false
			}
		}
		return true
	}
	return v.changes(from, min(a.until-1, v.Revision), bytes, advance, wanted, fn)
}
