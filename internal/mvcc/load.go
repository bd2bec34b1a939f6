package mvcc

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"etcd.alt/internal/store"
)

func compareRevisions(a, b *version) int { return a.revision().Compare(b.revision()) }

// readIndex makes the index from the entries of the records. It loads as many of them in bulk as spareBytes allow, and
// inserts the rest.
func (u *Update) readIndex(ctx context.Context, spareBytes int64) error {
	read, readers, err := u.readVersions(ctx, spareBytes)
	if err != nil {
		return err
	}
	rest := read.rest // read must not keep the pages in memory
	if err := u.mergePages(ctx, read.pages, readers); err != nil || rest == nil {
		return err
	}
	return u.insertRest(ctx, *rest)
}

// mergePages makes the index from pages, which are each sorted by key. One goroutine for each range of keys merges its share
// of all pages, chains the versions of a key, and makes the leaves of the tree. Each step works on a few megabytes at a time,
// which fit the caches of a processor.
func (u *Update) mergePages(ctx context.Context, versions pages, readers int) error {
	bounds := versions.bounds()
	ranges, parts := make([]keyRange, readers), len(bounds)+1
	beside(readers, func(i int) {
		ranges[i].leaves.w = u.keyspace.writer
		ranges[i].load(ctx, versions, bounds, i*parts/readers, (i+1)*parts/readers)
	})
	if err := ctx.Err(); err != nil {
		return err
	}
	b := builder{w: u.keyspace.writer}
	var replacements []timeline[replacement]
	var tombstones []timeline[found]
	for i := range ranges {
		r := &ranges[i]
		b.level = append(b.level, r.leaves.level...)
		u.moves = append(u.moves, r.moves...)
		u.inUse += r.inUse
		replacements, tombstones = append(replacements, r.replacements), append(tombstones, r.tombstones)
	}
	b.finish()
	for r := range inOrder(replacements) {
		u.garbage.pushReplaced(r.version, r.bytes)
	}
	for t := range inOrder(tombstones) {
		u.garbage.pushTombstone(strings.Clone(t.key), t.version)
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

// loadPiece is the number of revisions that a goroutine reads at a time while the index is loaded. If that
// would make more than about mostPieces pieces, as after a restore with a raised revision, they are larger.
const (
	loadPiece  = 1 << 16
	mostPieces = 1 << 14
)

// bulk has the versions that were read into pages.
type bulk struct {
	pages pages
	rest  *store.Revision // the first version that did not fit, or nil
}

// joinBulks joins the results of all readers. It drops the pages that lie behind the first missing version.
func joinBulks(parts []bulk) (all bulk) {
	for _, p := range parts {
		all.pages = append(all.pages, p.pages...)
		if p.rest != nil && (all.rest == nil || p.rest.Compare(*all.rest) < 0) {
			all.rest = p.rest
		}
	}
	all.pages = slices.DeleteFunc(all.pages, func(p page) bool { return all.rest != nil && p.revision.Compare(*all.rest) > 0 })
	slices.SortFunc(all.pages, func(a, b page) int { return a.revision.Compare(b.revision) })
	return all
}

// readVersions reads all entries. If there are many, it uses one goroutine for each processor. It also returns the
// number of goroutines.
func (u *Update) readVersions(ctx context.Context, spareBytes int64) (bulk, int, error) {
	first := u.keyspace.store.Entries(store.Revision{}, store.Revision{})
	base, size := int64(0), max(loadPiece, u.revision/mostPieces)
	if first.Next() {
		base = first.Revision().Main / size
	}
	if err := first.Close(); err != nil {
		return bulk{}, 0, fmt.Errorf("mvcc: read the index: %w", err)
	}
	pieces := max(u.revision/size-base, 0) + 1
	parts := make([]bulk, min(int64(runtime.GOMAXPROCS(0)), pieces))
	errs := make([]error, len(parts))
	var next, spare atomic.Int64
	spare.Store(spareBytes)
	beside(len(parts), func(i int) {
		r := indexReader{counter: u.keyspace.store.NewCounter(), spare: allowance{pool: &spare}}
		for errs[i] == nil {
			piece := next.Add(1) - 1
			if piece >= pieces {
				break
			}
			to := store.Revision{Main: (base + piece + 1) * size}
			if piece == pieces-1 {
				to = store.Revision{} // the end
			}
			errs[i] = eachEntry(ctx, u.keyspace.store, store.Revision{Main: (base + piece) * size}, to, r.add)
			r.pager.endPage() // another reader may have the next revisions
		}
		_ = r.counter.Close() // files that were only read
		parts[i] = bulk{r.pager.pages, r.rest}
	})
	for _, err := range errs {
		if err != nil {
			return bulk{}, 0, err
		}
	}
	if err := u.keyspace.store.CheckCounts(); err != nil {
		return bulk{}, 0, fmt.Errorf("mvcc: %w", err)
	}
	u.keyspace.store.Counted()
	return joinBulks(parts), len(parts), nil
}

// indexReader collects the versions from their entries.
type indexReader struct {
	counter *store.Counter
	pager   pager
	spare   allowance
	rest    *store.Revision // see bulk
}

// add counts the record of an entry. If there is room, it also adds the version to the pages.
func (r *indexReader) add(rev store.Revision, entry []byte, tombstone bool) (err error) {
	key, size := entry, fieldSize(len(entry))
	if !tombstone {
		var fields stored
		if fields, key, err = parseEntry(entry); err != nil {
			return err
		}
		size = int(fields.size)
	}
	r.counter.Add(rev, size)
	switch {
	case r.rest != nil:
	case r.spare.take(bulkBytes(key)):
		r.pager.add(rev, entry[:len(entry)-len(key)], key)
	default:
		r.rest = new(rev)
	}
	return nil
}

// eachEntry calls fn for the entries with revisions in [from, to). An entry is valid during its call. Values are not touched.
func eachEntry(ctx context.Context, s *store.Store, from, to store.Revision, fn func(rev store.Revision, entry []byte, tombstone bool) error) error {
	entries := s.Entries(from, to)
	defer entries.Close()
	for entries.Next() {
		if err := ctx.Err(); err != nil {
			return err
		}
		rev := entries.Revision()
		entry, err := entries.Value()
		if err == nil {
			err = fn(rev, entry, entries.Tombstone())
		}
		if err != nil {
			return fmt.Errorf("mvcc: revision %d.%d: %w", rev.Main, rev.Sub, err)
		}
	}
	if err := entries.Close(); err != nil {
		return fmt.Errorf("mvcc: read the index: %w", err)
	}
	return nil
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
