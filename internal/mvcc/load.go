package mvcc

import (
	"fmt"
	"iter"
	"runtime"
	"sync"
	"sync/atomic"

	"etcd.alt/internal/store"
)

// loaded is a version on its way from the store into the index.
type loaded struct {
	key     string
	version *version
}

// part holds the versions that one goroutine has read.
type part struct {
	pages   [][]loaded // in the order of their revisions; all but the last are full
	garbage []loaded   // tombstones, and versions that replace an older one
}

// partPage is how many versions a page has. A single list would be copied as it grows.
const partPage = 1 << 14

func (p *part) add(l loaded) {
	last := len(p.pages) - 1
	if last < 0 || len(p.pages[last]) == partPage {
		p.pages = append(p.pages, make([]loaded, 0, partPage))
		last++
	}
	p.pages[last] = append(p.pages[last], l)
}

func (p *part) len() int {
	if len(p.pages) == 0 {
		return 0
	}
	return (len(p.pages)-1)*partPage + len(p.pages[len(p.pages)-1])
}

func (p *part) all() iter.Seq[loaded] {
	return func(yield func(loaded) bool) {
		for _, page := range p.pages {
			for _, l := range page {
				if !yield(l) {
					return
				}
			}
		}
	}
}

// findGarbage fills garbage, once the versions of each key are chained.
func (p *part) findGarbage() {
	for l := range p.all() {
		if l.version.older.Load() != nil || !l.version.live() {
			p.garbage = append(p.garbage, l)
		}
	}
}

func compareRevisions(a, b *version) int { return a.revision().Compare(b.revision()) }

// readIndex makes the index from the entries of the records. They are read in the order of their
// revisions. Then one goroutine for each range of keys sorts its versions, chains those of a key,
// and makes the leaves of the tree.
func (u *Update) readIndex() error {
	parts, err := u.readVersions()
	if err != nil {
		return err
	}
	ranges := splitKeys(parts)
	beside(len(ranges), func(i int) { ranges[i].load(parts, u.keyspace.writer) })
	b := builder{w: u.keyspace.writer}
	for i := range ranges {
		b.level = append(b.level, ranges[i].leaves.level...)
		u.moves = append(u.moves, ranges[i].moves...)
		u.inUse += ranges[i].inUse
	}
	b.finish()
	beside(len(parts), func(i int) { parts[i].findGarbage() })
	for l := range garbageByRevision(parts) {
		u.garbage.push(l.key, l.version, l.version.older.Load())
	}
	return nil
}

// beside calls do(0) to do(n-1), each in a goroutine, and waits for them.
func beside(n int, do func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { do(i) })
	}
	all.Wait()
}

// loadPiece is the number of revisions that a goroutine reads at a time while the index is
// loaded.
const loadPiece = 1 << 16

// readVersions reads all entries. If there are many, it uses one goroutine for each processor.
func (u *Update) readVersions() ([]*part, error) {
	first := u.keyspace.store.Entries(store.Revision{}, store.Revision{})
	base := int64(0)
	if first.Next() {
		base = first.Revision().Main / loadPiece
	}
	if err := first.Close(); err != nil {
		return nil, fmt.Errorf("mvcc: read the index: %w", err)
	}
	pieces := max(u.revision/loadPiece-base, 0) + 1
	parts := make([]*part, min(int64(runtime.GOMAXPROCS(0)), pieces))
	errs := make([]error, len(parts))
	var next atomic.Int64
	beside(len(parts), func(i int) {
		r := indexReader{store: u.keyspace.store, counter: u.keyspace.store.NewCounter()}
		for errs[i] == nil {
			piece := next.Add(1) - 1
			if piece >= pieces {
				break
			}
			to := store.Revision{Main: (base + piece + 1) * loadPiece}
			if piece == pieces-1 {
				to = store.Revision{} // the end
			}
			errs[i] = r.read(store.Revision{Main: (base + piece) * loadPiece}, to)
		}
		_ = r.counter.Close() // files that were only read
		parts[i] = &r.part
	})
	for _, err := range errs {
		if err != nil {
			return nil, err
		}
	}
	u.keyspace.store.Counted()
	return parts, nil
}

// keySlab is the size of an allocation for keys while the index is loaded.
const keySlab = 64 << 10

// indexReader collects the versions from their entries.
type indexReader struct {
	store   *store.Store
	counter *store.Counter
	part    part
	keys    []byte
}

// read reads the entries with revisions in [from, to). Values are not touched.
func (r *indexReader) read(from, to store.Revision) error {
	entries := r.store.Entries(from, to)
	defer entries.Close()
	for entries.Next() {
		rev := entries.Revision()
		entry, err := entries.Value()
		if err != nil {
			return fmt.Errorf("mvcc: revision %d.%d: %w", rev.Main, rev.Sub, err)
		}
		key, v, err := decodeEntry(entry, rev, entries.Tombstone())
		if err != nil {
			return fmt.Errorf("mvcc: revision %d.%d: %w", rev.Main, rev.Sub, err)
		}
		size := int(v.size)
		if entries.Tombstone() {
			size = fieldSize(len(key))
		}
		r.counter.Add(rev, size)
		r.part.add(loaded{r.keep(key), v})
	}
	if err := entries.Close(); err != nil {
		return fmt.Errorf("mvcc: read the index: %w", err)
	}
	return nil
}

// keep copies key into memory that lasts until the tree is built.
func (r *indexReader) keep(key []byte) string {
	if len(r.keys)+len(key) > cap(r.keys) {
		r.keys = make([]byte, 0, max(keySlab, len(key)))
	}
	begin := len(r.keys)
	r.keys = append(r.keys, key...)
	return view(r.keys[begin:])
}

// garbageByRevision yields the garbage of all parts in the order of the revisions.
func garbageByRevision(parts []*part) iter.Seq[loaded] {
	return func(yield func(loaded) bool) {
		next := make([]int, len(parts))
		for {
			var least loaded
			from := -1
			for i, p := range parts {
				if next[i] == len(p.garbage) {
					continue
				}
				if one := p.garbage[next[i]]; from < 0 || compareRevisions(one.version, least.version) < 0 {
					least, from = one, i
				}
			}
			if from < 0 || !yield(least) {
				return
			}
			next[from]++
		}
	}
}

// builder makes a tree from keys in order. Its nodes are full.
type builder struct {
	w     *writer
	next  node // the leaf being filled
	level []*node
}

func (b *builder) push(key string, v *version) {
	b.next.insertKey(b.next.keys.len(), key, v)
	if b.packed() {
		b.flush()
	}
}

func (b *builder) packed() bool {
	n := b.next.keys.len()
	return n == fanout || (n >= 3 && b.next.keys.size() > fatNode)
}

// flush makes a node from next: a leaf, or an inner node.
func (b *builder) flush() {
	b.level = append(b.level, b.w.part(&b.next, 0, b.next.keys.len()))
	b.next = node{keys: b.next.keys, heads: b.next.heads[:0], kids: b.next.kids[:0]}
	b.next.keys.reset()
}

// finish adds the upper levels to the leaves, and sets the tree of the writer.
func (b *builder) finish() {
	if b.next.keys.len() > 0 {
		b.flush()
	}
	b.next.heads = nil
	for len(b.level) > 1 {
		kids := b.level
		b.level = nil
		for i, kid := range kids {
			b.next.keys.push(kid.first())
			b.next.kids = append(b.next.kids, kid)
			if b.packed() || i == len(kids)-1 {
				b.flush()
			}
		}
	}
	if len(b.level) == 1 {
		b.w.root = b.level[0]
	}
}
