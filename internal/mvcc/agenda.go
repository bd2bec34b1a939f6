package mvcc

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"weak"

	"etcd.alt/internal/store"
)

// agendaChanges limits the changes of an Agenda, unless they belong to one revision. Each takes 24 bytes.
const agendaChanges = 1024

// Agenda lists the changes of some keys in a span of revisions, so that View.ListedChanges can skip all others. It stays
// valid in later views of its keyspace, and keeps no view in memory. The zero Agenda covers no revision.
type Agenda struct {
	keyspace    weak.Pointer[Keyspace]
	from, until int64          // the span is [from, until)
	changes     []store.Wanted // ascending
}

// Covers reports whether the agenda has all changes of its keys at a revision of v, and that revision is above the compacted one.
func (a *Agenda) Covers(v *View, revision int64) bool {
	return a.from <= revision && revision < a.until && revision > v.Compacted && a.keyspace.Value() == v.keyspace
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
	add := func(r store.Wanted) {
		if r.Revision.Main >= a.until {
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
				add(head.record())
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
	if left < 0 || v.swept(from) {
		return Agenda{}, 0
	}
	a.trim()
	a.changes = slices.Clone(a.changes) // frees the spare capacity
	return a, left
}

// trim sorts the changes. If there are too many, it ends the span after the last revision that fits completely, or after the
// first one with a change.
func (a *Agenda) trim() {
	slices.SortFunc(a.changes, byRevision)
	if a.changes = slices.Compact(a.changes); len(a.changes) > agendaChanges {
		a.until = max(a.changes[agendaChanges].Revision.Main, a.changes[0].Revision.Main+1)
		a.changes = a.changes[:a.index(a.until)]
	}
}

// Large reports whether the agenda has more changes than usual, which then belong to one revision.
func (a *Agenda) Large() bool { return len(a.changes) > agendaChanges }

// index returns the position of the first change at or after a revision.
func (a *Agenda) index(revision int64) int {
	i, _ := slices.BinarySearchFunc(a.changes, revision, func(w store.Wanted, main int64) int { return cmp.Compare(w.Revision.Main, main) })
	return i
}

// swept reports whether a sweep may have removed changes of a revision from the index or the store.
func (v *View) swept(revision int64) bool {
	return revision <= v.Compacted || revision <= v.keyspace.sweeping.Load()
}
