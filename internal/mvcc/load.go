package mvcc

import (
	"fmt"
	"iter"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"etcd.alt/internal/store"
)

// loaded is a version on its way from the store into the index.
type loaded struct {
	key     string
	version *version
}

// pages has versions in the order of their revisions. A single list would be copied as it grows. No page is empty.
type pages [][]loaded

// pageVersions is the number of versions for which memory is allocated at a time.
const pageVersions = 1 << 14

func (p pages) len() (n int) {
	for _, page := range p {
		n += len(page)
	}
	return n
}

func (p pages) all() iter.Seq[loaded] {
	return func(yield func(loaded) bool) {
		for _, page := range p {
			for _, l := range page {
				if !yield(l) {
					return
				}
			}
		}
	}
}

func compareRevisions(a, b *version) int { return a.revision().Compare(b.revision()) }

// readIndex makes the index from the entries of the records. They are read in the order of their
// revisions. Then one goroutine for each range of keys sorts its versions, chains those of a key,
// and makes the leaves of the tree.
func (u *Update) readIndex() error {
	versions, readers, err := u.readVersions()
	if err != nil {
		return err
	}
	ranges := splitKeys(versions, readers)
	beside(len(ranges), func(i int) { ranges[i].load(versions, len(ranges), u.keyspace.writer) })
	b := builder{w: u.keyspace.writer}
	for i := range ranges {
		b.level = append(b.level, ranges[i].leaves.level...)
		u.moves = append(u.moves, ranges[i].moves...)
		u.inUse += ranges[i].inUse
	}
	b.finish()
	for l := range versions.all() {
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

// readVersions reads all entries. If there are many, it uses one goroutine for each processor. It also returns the
// number of goroutines.
func (u *Update) readVersions() (pages, int, error) {
	first := u.keyspace.store.Entries(store.Revision{}, store.Revision{})
	base := int64(0)
	if first.Next() {
		base = first.Revision().Main / loadPiece
	}
	if err := first.Close(); err != nil {
		return nil, 0, fmt.Errorf("mvcc: read the index: %w", err)
	}
	pieces := max(u.revision/loadPiece-base, 0) + 1
	parts := make([]pages, min(int64(runtime.GOMAXPROCS(0)), pieces))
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
		parts[i] = r.pages
	})
	for _, err := range errs {
		if err != nil {
			return nil, 0, err
		}
	}
	u.keyspace.store.Counted()
	versions := slices.Concat(parts...)
	slices.SortFunc(versions, func(a, b []loaded) int { return compareRevisions(a[0].version, b[0].version) })
	return versions, len(parts), nil
}

// keySlab is the size of an allocation for keys while the index is loaded.
const keySlab = 64 << 10

// indexReader collects the versions from their entries.
type indexReader struct {
	store   *store.Store
	counter *store.Counter
	pages   pages
	page    []loaded // not in pages yet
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
		if len(r.page) == cap(r.page) {
			r.endPage()
			r.page = make([]loaded, 0, pageVersions)
		}
		r.page = append(r.page, loaded{r.keep(key), v})
	}
	r.endPage() // another reader may have the next revisions
	if err := entries.Close(); err != nil {
		return fmt.Errorf("mvcc: read the index: %w", err)
	}
	return nil
}

// endPage adds the present page to pages. The next page uses the rest of its memory.
func (r *indexReader) endPage() {
	if n := len(r.page); n > 0 {
		r.pages, r.page = append(r.pages, r.page[:n:n]), r.page[n:]
	}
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
