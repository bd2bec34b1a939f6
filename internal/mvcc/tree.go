package mvcc

import (
	"cmp"
	"slices"
)

const (
	// fanout is the largest number of keys in a leaf, and of children in an inner node. A new
	// key copies the children of each inner node on its path. A smaller fanout makes the tree deeper,
	// and each search slower.
	fanout = 64
	// fatNode is the size of the keys at which a node is split before it is full. So the copy
	// of a node stays cheap if keys are long.
	fatNode = 16 << 10
)

// node is a leaf (heads) or an inner node (kids). A node of a published tree never changes,
// except for the heads of a leaf. The writer changes the nodes of its own generation in place,
// and copies others first.
type node struct {
	gen  uint64
	live int // the number of keys in the subtree that are live at the tree's revision
	// settled is a revision after which no key of the subtree was created or deleted. So live holds for all revisions from it on.
	settled int64
	// keys has the keys of a leaf, in the order of its slots, like heads. In an inner node it has sorted lower
	// bounds: no key in the subtree kids[i] is less than the i-th bound. The first bound is not used.
	keys keys
	// heads has the newest versions. The writer replaces them concurrently with reads, so readers
	// must use head, which loads atomically.
	heads []*version
	kids  []*node
	// order has the indexes of the keys and heads of a leaf, sorted by key; see leaf.go.
	order [fanout + 1]uint8
	// tags has the tag of the key in each slot of a leaf; see node.find.
	tags [fanout + 1]uint8
}

func (n *node) leaf() bool { return n.kids == nil }

// first returns the lowest key of a leaf, or the first bound of an inner node.
func (n *node) first() string {
	if n.leaf() {
		return n.key(0)
	}
	return n.keys.at(0)
}

// child returns the index of the child for key.
func (n *node) child(key string) int {
	lo, hi := 1, len(n.kids) // the first bound above key lies in [lo, hi]
	for lo < hi {
		if m := int(uint(lo+hi) >> 1); n.keys.at(m) <= key {
			lo = m + 1
		} else {
			hi = m
		}
	}
	return lo - 1
}

// tree is a published tree at one revision.
type tree struct {
	root *node
	// revision is the revision of the live counts in the nodes.
	revision int64
}

// place returns the leaf for key. If the leaf has key, place also returns its slot.
func (n *node) place(key string) (leaf *node, slot int, ok bool) {
	for !n.leaf() {
		n = n.kids[n.child(key)]
	}
	slot, ok = n.find(key)
	return n, slot, ok
}

// get returns the newest version of key, or nil if there is none.
func (t tree) get(key string) *version {
	if leaf, slot, ok := t.root.place(key); ok {
		return leaf.headIn(slot)
	}
	return nil
}

// len returns the number of live keys.
func (t tree) len() int { return t.root.live }

// below returns the number of live keys less than key, in O(log n).
func (t tree) below(key string) int {
	n, total := t.root, 0
	for !n.leaf() {
		i := n.child(key)
		for _, k := range n.kids[:i] {
			total += k.live
		}
		n = n.kids[i]
	}
	for i := range n.rank(key) {
		if n.head(i).liveAt(t.revision) != nil {
			total++
		}
	}
	return total
}

// writer changes a tree. It copies nodes that a published tree needs.
type writer struct {
	root *node
	gen  uint64
}

func newWriter() *writer { return &writer{root: &node{gen: 1}, gen: 1} }

// publish returns the present tree, at revision. Later changes may add newer versions to its items, but do
// not affect its keys or live counts.
func (w *writer) publish(revision int64) tree {
	w.gen++
	return tree{root: w.root, revision: revision}
}

// get returns the newest version of key, or nil if there is none.
func (w *writer) get(key string) *version { return tree{root: w.root}.get(key) }

// own returns n if it belongs to the writer. Otherwise it returns a copy that does. The copy shares the
// keys of n, and the heads of a leaf.
func (w *writer) own(n *node) *node {
	if n.gen == w.gen {
		return n
	}
	c := *n
	c.gen, c.keys, c.kids = w.gen, n.keys.share(), slices.Clone(n.kids)
	return &c
}

// part returns a new node with copies of the keys and children of n that have an index in [begin, end).
func (w *writer) part(n *node, begin, end int) *node {
	c := &node{gen: w.gen}
	if n.leaf() {
		c.takeSlots(n, begin, end, 0, 0)
	} else {
		c.keys, c.kids = n.keys.clone(begin, end, 0, 0), slices.Clone(n.kids[begin:end])
	}
	c.sum()
	return c
}

// sum recomputes the fields live and settled of n from its children, or from its heads if n is a leaf.
func (n *node) sum() {
	n.live, n.settled = 0, 0
	for _, k := range n.kids {
		n.note(k.live, k.settled)
	}
	for _, v := range n.heads {
		n.noteKey(v)
	}
}

// note adds delta to the live count of n, for changes up to revision main.
func (n *node) note(delta int, main int64) { n.live, n.settled = n.live+delta, max(n.settled, main) }

// noteKey counts a key with the newest version head.
func (n *node) noteKey(head *version) {
	if n.note(0, head.main); head.live() {
		n.live++
	}
}

// add adds delta to the live counts on the path to an existing key. Keys of its leaf were created or deleted at revision main.
func (w *writer) add(key string, delta int, main int64) {
	w.root = w.own(w.root)
	for n := w.root; ; {
		n.note(delta, main)
		if n.leaf() {
			return
		}
		i := n.child(key)
		n.kids[i] = w.own(n.kids[i])
		n = n.kids[i]
	}
}

// insert puts a new key into the tree, which does not have it yet.
func (w *writer) insert(key string, v *version) {
	w.root = w.own(w.root)
	if right, bound := w.insertInto(w.root, key, v); right != nil {
		left := w.root
		w.root = &node{gen: w.gen, kids: []*node{left, right}}
		w.root.keys.insert(0, "")
		w.root.keys.insert(1, bound)
		w.root.sum()
	}
}

// insertInto inserts below n, which belongs to the writer. If n overflows, it is split: n keeps the left
// part, and insertInto returns the right one with its bound.
func (w *writer) insertInto(n *node, key string, v *version) (right *node, bound string) {
	n.noteKey(v)
	i := 0
	if n.leaf() {
		i = n.rank(key)
		n.insertKey(i, key, v)
	} else {
		i = n.child(key)
		n.kids[i] = w.own(n.kids[i])
		kid, kidBound := w.insertInto(n.kids[i], key, v)
		if kid == nil {
			return nil, ""
		}
		i++
		n.keys.insert(i, kidBound)
		n.kids = slices.Insert(n.kids, i, kid)
	}
	if !n.full() {
		return nil, ""
	}
	return w.split(n, i == n.keys.len()-1)
}

func (n *node) full() bool {
	return n.keys.len() > fanout || (n.keys.len() >= 4 && n.keys.size() > fatNode)
}

// split leaves the left part of n in place and returns the right one with its bound. Normally each part gets half of the
// keys. If atEnd is set, as when keys arrive in order, the left part stays full, or nearly so. Later keys just below the
// new one must then go to the right part. Otherwise descending keys would split the left part again and again.
func (w *writer) split(n *node, atEnd bool) (right *node, bound string) {
	m := n.keys.len() / 2
	switch {
	case atEnd && n.leaf():
		m = n.keys.len() - 1
		bound = n.key(m-1) + "\x00" // the lowest possible bound
	case atEnd:
		m = n.keys.len() - 2 // both parts of the child that was split
	}
	right = w.part(n, m, n.keys.len())
	*n = *w.part(n, 0, m)
	return right, cmp.Or(bound, right.first())
}

// remove takes a dead key out of the tree. It reports whether the keys of the leaf had to be copied.
func (w *writer) remove(key string) (copied bool) {
	w.root = w.own(w.root)
	copied = w.removeFrom(w.root, key)
	for len(w.root.kids) == 1 {
		w.root = w.own(w.root.kids[0])
	}
	return copied
}

// removeFrom removes a key below n, which belongs to the writer. An empty child is removed, which may leave n empty; the root
// has at least two children. A child is merged into its left neighbour if together they fill at most half a node.
func (w *writer) removeFrom(n *node, key string) (copied bool) {
	if n.leaf() {
		if _, ok := n.find(key); ok {
			copied = n.keys.shared
			n.removeKey(n.rank(key))
		}
		return copied
	}
	i := n.child(key)
	n.kids[i] = w.own(n.kids[i])
	kid := n.kids[i]
	copied = w.removeFrom(kid, key)
	switch {
	case kid.keys.len() == 0:
		n.drop(i)
	case i > 0 && kid.small(n.kids[i-1]):
		n.kids[i-1] = w.own(n.kids[i-1])
		n.kids[i-1].merge(kid, n.keys.at(i))
		n.drop(i)
	}
	return copied
}

// merge appends the keys and children of the right neighbour to n. bound is the neighbour's bound in the
// parent.
func (n *node) merge(right *node, bound string) {
	n.note(right.live, right.settled)
	for i := range right.heads {
		n.insertKey(len(n.heads), right.key(i), right.head(i))
	}
	for i, kid := range right.kids {
		if i > 0 { // the first bound of right is unused, and may be too low
			bound = right.keys.at(i)
		}
		n.keys.insert(len(n.kids), bound)
		n.kids = append(n.kids, kid)
	}
}

// small reports whether two neighbours fill at most half a node together.
func (n *node) small(left *node) bool {
	return n.keys.len()+left.keys.len() <= fanout/2 && n.keys.size()+left.keys.size() <= fatNode/2
}

func (n *node) drop(i int) {
	n.keys.remove(i)
	n.kids = slices.Delete(n.kids, i, i+1)
}
