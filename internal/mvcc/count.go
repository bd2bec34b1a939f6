package mvcc

import (
	"slices"
	"strings"
	"sync"
)

// count returns the number of live keys of span at rev. It uses the sums of the tree, corrected by the changes
// since rev. If rev is older than the epochs, it walks the leaves with such changes.
func (v *View) count(s span, rev int64) int {
	if !s.ranged {
		return len(v.collect(s, rev))
	}
	if rev == v.tree.revision {
		return v.tree.count(s)
	}
	if net, ok := v.epochs.since(s, rev); ok {
		return v.tree.count(s) - net
	}
	return v.tree.root.countAt(s, rev, func(key string, head *version) bool { return v.at(key, head, rev) != nil })
}

// count counts the live keys of a ranged span at the tree's own revision.
func (t tree) count(s span) int {
	switch {
	case s.open:
		return t.len() - t.below(s.lo)
	case s.hi <= s.lo:
		return 0
	}
	return t.below(s.hi) - t.below(s.lo)
}

// countPage is like count, for a span that may be the rest of a paged list. If rev is older than the epochs, it subtracts the
// keys of the previous page from the count of that page. Otherwise each page might walk the whole rest.
func (v *View) countPage(s span, rev int64) int {
	if !s.ranged || rev >= v.epochs.floor || !s.has(s.lo) {
		return v.count(s, rev)
	}
	page := pageCount{span: s, revision: rev}
	before, ok := v.keyspace.pageCounts.find(s, rev)
	// The count of another list may begin far before a short span.
	if gap := (span{lo: before.lo, hi: s.lo, ranged: true}); ok && v.tree.count(gap) <= v.tree.count(s) {
		page.count = before.count - v.count(gap, rev)
		v.keyspace.pageCounts.remove(before)
	} else {
		page.count = v.count(s, rev)
	}
	if v.fresh(rev) == nil {
		v.keyspace.pageCounts.put(page)
	}
	return page.count
}

// Limits of pageCounts: the number of counts, and the size of the bounds of one span in bytes.
const (
	maxPageCounts = 64
	maxSpanBytes  = 16 << 10
)

// pageCounts has the counts of the latest pages of lists at old revisions. It is safe for concurrent use.
type pageCounts struct {
	mu struct {
		sync.Mutex
		list []pageCount // oldest first
	}
}

// pageCount is the number of live keys of a span at a revision.
type pageCount struct {
	span
	revision int64
	count    int
}

// find returns the count at rev of the smallest span that contains s and has the same end.
func (p *pageCounts) find(s span, rev int64) (nearest pageCount, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.mu.list {
		if c.revision == rev && c.open == s.open && c.hi == s.hi && c.lo <= s.lo && c.lo >= nearest.lo {
			nearest, ok = c, true
		}
	}
	return nearest, ok
}

// remove drops one copy of a count. Two lists may be at the same page.
func (p *pageCounts) remove(c pageCount) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.mu.list, c); i >= 0 {
		p.mu.list = slices.Delete(p.mu.list, i, i+1)
	}
}

// put adds a count, and copies its span. If the list is full, put drops the oldest count.
func (p *pageCounts) put(c pageCount) {
	if len(c.lo)+len(c.hi) > maxSpanBytes {
		return
	}
	c.lo, c.hi = strings.Clone(c.lo), strings.Clone(c.hi)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.list) == maxPageCounts {
		p.mu.list = slices.Delete(p.mu.list, 0, 1)
	}
	p.mu.list = append(p.mu.list, c)
}
