package watch

import (
	"cmp"
	"math/rand/v2"
)

// span is a range of keys: lo ≤ key < hi, or every key from lo on if it is open.
type span struct {
	lo, hi string
	open   bool
}

func (s span) compare(o span) int {
	if c := cmp.Compare(s.lo, o.lo); c != 0 {
		return c
	}
	return compareEnds(s, o)
}

// compareEnds compares the ends of two spans. An open end is after all others.
func compareEnds(s, o span) int {
	switch {
	case s.open && o.open:
		return 0
	case s.open:
		return 1
	case o.open:
		return -1
	}
	return cmp.Compare(s.hi, o.hi)
}

// tree is a set of spans, each with a group of watchers. It is a treap in the order of the
// spans. Each node has the greatest end in its subtree, so that a search for the spans that
// contain a key visits few others.
type tree struct {
	root *node
}

type node struct {
	span        span
	last        span // the span with the greatest end in the subtree
	group       group
	rank        uint64 // at least the rank of each child
	left, right *node
}

// at returns the group of a span. It creates one if there is none.
func (t *tree) at(s span) *group {
	for n := t.root; n != nil; {
		switch c := s.compare(n.span); {
		case c < 0:
			n = n.left
		case c > 0:
			n = n.right
		default:
			return &n.group
		}
	}
	// If the ranks could be predicted, a client could choose spans that turn the tree into a list. The ranks
	// affect only the shape of the tree, and not the order in which spans are found.
	fresh := &node{span: s, last: s, rank: rand.Uint64()}
	t.root = insert(t.root, fresh)
	return &fresh.group
}

func insert(n, fresh *node) *node {
	switch {
	case n == nil:
		return fresh
	case fresh.rank > n.rank:
		fresh.left, fresh.right = split(n, fresh.span)
		return fresh.sum()
	case fresh.span.compare(n.span) < 0:
		n.left = insert(n.left, fresh)
	default:
		n.right = insert(n.right, fresh)
	}
	return n.sum()
}

// split splits a subtree into the spans before s and the others.
func split(n *node, s span) (before, behind *node) {
	if n == nil {
		return nil, nil
	}
	if n.span.compare(s) < 0 {
		n.right, behind = split(n.right, s)
		return n.sum(), behind
	}
	before, n.left = split(n.left, s)
	return before, n.sum()
}

// remove removes a span.
func (t *tree) remove(s span) { t.root = remove(t.root, s) }

func remove(n *node, s span) *node {
	if n == nil {
		return nil
	}
	switch c := s.compare(n.span); {
	case c < 0:
		n.left = remove(n.left, s)
	case c > 0:
		n.right = remove(n.right, s)
	default:
		return join(n.left, n.right)
	}
	return n.sum()
}

// join joins two subtrees; all spans of a are before those of b.
func join(a, b *node) *node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.rank > b.rank:
		a.right = join(a.right, b)
		return a.sum()
	}
	b.left = join(a, b.left)
	return b.sum()
}

// sum updates the greatest end in the subtree of a node.
func (n *node) sum() *node {
	n.last = n.span
	for _, child := range [...]*node{n.left, n.right} {
		if child != nil && compareEnds(child.last, n.last) > 0 {
			n.last = child.last
		}
	}
	return n
}

// around calls fn for the group of each span that contains key.
func (n *node) around(key string, fn func(*group)) {
	for n != nil && (n.last.open || key < n.last.hi) {
		n.left.around(key, fn)
		if key < n.span.lo {
			return // later spans begin after key, too
		}
		if n.span.open || key < n.span.hi {
			fn(&n.group)
		}
		n = n.right
	}
}
