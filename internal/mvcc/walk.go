package mvcc

import "math"

// A deleted key stays in the tree until it is compacted. A queue or a lock may leave millions of them beside a few
// live keys. So walks and counts skip the subtrees for which node.live has the answer.

// visitor is called with a key and its newest version, and returns false to end the walk. The key aliases the tree's
// memory; the keys of a published tree never change.
type visitor func(key string, head *version) bool

// each visits all keys in key order, including the deleted ones.
func (t tree) each(fn visitor) { t.ascend(span{ranged: true, open: true}, math.MinInt64, fn) }

// ascend visits keys of a ranged span in key order. They include all keys that are live at revision rev or later.
func (t tree) ascend(s span, rev int64, fn visitor) { t.root.ascend(&s, rev, fn) }

// descend is like ascend, in reverse order.
func (t tree) descend(s span, rev int64, fn visitor) { t.root.descend(&s, rev, fn) }

// within returns the indexes [begin, end) of the keys of a leaf that are in a ranged span, or of the children that may have such keys.
func (n *node) within(s *span) (begin, end int) {
	switch {
	case n.leaf() && s.open:
		return n.rank(s.lo), len(n.heads)
	case n.leaf():
		return n.rank(s.lo), n.rank(s.hi)
	case s.open:
		return n.child(s.lo), len(n.kids)
	}
	return n.child(s.lo), n.child(s.hi) + 1
}

// emptySince reports whether the subtree has no live key at revision rev or later.
func (n *node) emptySince(rev int64) bool { return n.live == 0 && n.settled <= rev }

func (n *node) ascend(s *span, rev int64, fn visitor) (more bool) {
	if n.emptySince(rev) {
		return true
	}
	more = true
	for i, end := n.within(s); more && i < end; i++ {
		if !n.leaf() {
			more = n.kids[i].ascend(s, rev, fn)
			continue
		}
		if i%fetchedHeads == 0 {
			n.fetchHeads(i)
		}
		more = fn(n.key(i), n.head(i))
	}
	return more
}

func (n *node) descend(s *span, rev int64, fn visitor) (more bool) {
	if n.emptySince(rev) {
		return true
	}
	more = true
	begin, end := n.within(s)
	for i := end - 1; more && i >= begin; i-- {
		if n.leaf() {
			more = fn(n.key(i), n.head(i))
		} else {
			more = n.kids[i].descend(s, rev, fn)
		}
	}
	return more
}

// countAt returns the number of keys of a ranged span that are live at rev. It calls live for the keys at both
// ends of the span, and for those in leaves with later creations or deletions.
func (n *node) countAt(s span, rev int64, live func(key string, head *version) bool) (total int) {
	if s.lo == "" && s.open && n.settled <= rev {
		return n.live
	}
	for i, end := n.within(&s); i < end; i++ {
		if !n.leaf() {
			// Only the first and the last child may have keys outside the span.
			total += n.kids[i].countAt(span{lo: s.lo, hi: s.hi, ranged: true, open: s.open || i < end-1}, rev, live)
			s.lo = ""
		} else if live(n.key(i), n.head(i)) {
			total++
		}
	}
	return total
}
