package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
)

// firstPage is the first page after the meta data and the list of free pages.
const firstPage = 3

// Plan has the root page and the number of pages of a file before it is written. Write needs both
// for the meta pages, which come first.
type Plan struct{ root, pages uint64 }

// Bytes returns the size of the file.
func (p Plan) Bytes() int64 { return int64(p.pages) * pageSize }

// NewPlan calls content, and returns the plan of the file that it makes. content may use PutSize.
func NewPlan(content func(*Writer) error) (Plan, error) { return layOut(nil, content) }

// pieceBytes is the size at which the collected pages are written. Each write may be a system call, or a chunk of a request.
const pieceBytes = 64 << 10

// Write calls content and writes the file that it makes to w, in pieces of whole
// pages. content must do the same as in the call of NewPlan that returned p.
func Write(w io.Writer, p Plan, content func(*Writer) error) error {
	var front []byte
	for id := range uint64(2) {
		front = appendPageHeader(front, id, metaPage, 0, 0)
		m := meta{pageSize: pageSize, root: p.root, freelist: 2, pages: p.pages, txid: id}
		front = pad(m.append(front))
	}
	front = pad(appendPageHeader(front, 2, freelistPage, 0, 0))
	if _, err := w.Write(front); err != nil {
		return err
	}
	written, err := layOut(w, content)
	if err == nil && written != p {
		err = errors.New("bolt: the content has changed since it was planned")
	}
	return err
}

func layOut(w io.Writer, content func(*Writer) error) (Plan, error) {
	b := &Writer{w: w, next: firstPage}
	if err := content(b); err != nil {
		return Plan{}, err
	}
	b.endBucket()
	for _, bucket := range b.buckets {
		value := native.AppendUint64(native.AppendUint64(nil, bucket.root), 0)
		b.add(&b.root, item{flags: bucketElement, key: bucket.name, value: value, size: len(value)})
	}
	root := b.end(&b.root)
	b.writePiece()
	return Plan{root: root, pages: b.next}, b.err
}

// Writer receives the content of a file: the buckets, and the keys and values of each. Bucket names, and the
// keys within a bucket, must be added in strictly ascending order.
type Writer struct {
	w       io.Writer // nil for a plan, which needs no values
	next    uint64    // the id of the next page
	piece   []byte    // complete pages that are not written yet
	buckets []bucket
	keys    tree // of the newest bucket
	root    tree
	err     error
}

type bucket struct {
	name []byte
	root uint64
}

// Bucket begins a bucket.
func (b *Writer) Bucket(name string) error {
	b.endBucket()
	if n := len(b.buckets); n > 0 && string(b.buckets[n-1].name) >= name {
		b.fail(fmt.Errorf("bolt: bucket %q does not follow %q", name, b.buckets[n-1].name))
	}
	b.buckets = append(b.buckets, bucket{name: []byte(name)})
	return b.err
}

// Put adds a key to the newest bucket. It keeps neither key nor value.
func (b *Writer) Put(key, value []byte) error {
	if len(b.buckets) == 0 {
		panic("bolt: Put before Bucket")
	}
	b.add(&b.keys, item{key: key, value: value, size: len(value)})
	return b.err
}

// Planning reports whether the Writer belongs to NewPlan. Only then may PutSize replace Put.
func (b *Writer) Planning() bool { return b.w == nil }

// PutSize is Put for a plan. It needs only the size of the value.
func (b *Writer) PutSize(key []byte, size int) error {
	if !b.Planning() {
		panic("bolt: PutSize after the plan")
	}
	b.add(&b.keys, item{key: key, size: size})
	return b.err
}

func (b *Writer) endBucket() {
	if n := len(b.buckets); n > 0 {
		b.buckets[n-1].root = b.end(&b.keys)
	}
}

func (b *Writer) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

// tree is a B+ tree that is written from left to right: at each level one page is being filled. Level 0 has the leaves.
type tree struct {
	levels []*level
	last   []byte // the greatest key
	// ending is true while end writes the last pages. A full branch page then overflows, because a new
	// page would have only one child. bbolt panics when it rebalances such a child.
	ending bool
}

// level is a page that is being filled. While planning, only its first item is kept.
type level struct {
	items []item
	count int
	bytes int // size of the page so far
	pages int // written before at this level
	data  []byte
}

// item is an element of a page: of a leaf, or of a branch if page is set.
type item struct {
	flags      uint32
	key, value []byte
	size       int // of the value
	page       uint64
}

func (b *Writer) add(t *tree, i item) {
	if b.err != nil {
		return
	}
	if len(i.key) == 0 || len(i.key) > math.MaxInt32 || i.size > math.MaxInt32 {
		b.fail(fmt.Errorf("bolt: a key of %d bytes with a value of %d", len(i.key), i.size))
		return
	}
	if len(t.levels) > 0 && bytes.Compare(t.last, i.key) >= 0 {
		b.fail(fmt.Errorf("bolt: key %q does not follow %q", i.key, t.last))
		return
	}
	t.last = append(t.last[:0], i.key...)
	b.addAt(t, 0, i)
}

func (b *Writer) addAt(t *tree, depth int, i item) {
	if depth == len(t.levels) {
		t.levels = append(t.levels, &level{bytes: pageHeaderBytes})
	}
	l := t.levels[depth]
	size := elementBytes + len(i.key) + i.size
	if !t.ending && l.endsBefore(size, depth > 0) {
		b.flush(t, depth)
	}
	if l.count == 0 || !b.Planning() {
		l.keep(i)
	}
	l.count++
	l.bytes += size
}

// paddingShare limits the padding of a leaf to an eighth of its size. So a leaf of eight pages can always end.
const paddingShare = 8

// endsBefore reports whether an item of this size begins the next page. A leaf overflows into further pages until it has
// little padding. Otherwise values of a little more than a page, or than half a page, would double the size of the file.
func (l *level) endsBefore(size int, branch bool) bool {
	if branch {
		return l.count >= 2 && l.bytes+size > pageSize // with one item per branch, a tree of long keys would gain levels forever
	}
	free := padding(l.bytes)
	return size > free && free <= (l.bytes+free)/paddingShare
}

// keep copies an item into the page. It reuses the buffer of the previous page.
func (l *level) keep(i item) {
	if size := len(i.key) + len(i.value); cap(l.data)-len(l.data) < size {
		l.data = make([]byte, 0, max(pageSize, 2*len(l.data)+size)) // earlier items keep the old buffer
	}
	l.data = append(l.data, i.key...)
	i.key = l.data[len(l.data)-len(i.key):]
	l.data = append(l.data, i.value...)
	i.value = l.data[len(l.data)-len(i.value):]
	l.items = append(l.items, i)
}

// flush writes the page of a level, and adds it to the level above.
func (b *Writer) flush(t *tree, depth int) {
	l := t.levels[depth]
	first := item{key: bytes.Clone(l.items[0].key), page: b.next}
	b.write(l.items, l.bytes, depth > 0)
	l.items, l.count, l.bytes, l.data = l.items[:0], 0, pageHeaderBytes, l.data[:0]
	l.pages++
	b.addAt(t, depth+1, first)
}

// end writes the rest of a tree, resets it, and returns the page of its root.
func (b *Writer) end(t *tree) uint64 {
	if len(t.levels) == 0 {
		root := b.next
		b.write(nil, pageHeaderBytes, false)
		return root
	}
	t.ending = true
	for depth := 0; ; depth++ {
		l := t.levels[depth]
		if l.pages == 0 { // the page is the only one of its level
			root := b.next
			b.write(l.items, l.bytes, depth > 0)
			*t = tree{}
			return root
		}
		b.flush(t, depth)
	}
}

// write adds a page to the file, and the pages that it overflows into.
func (b *Writer) write(items []item, size int, branch bool) {
	pages := (size + pageSize - 1) / pageSize
	if b.Planning() {
		b.next += uint64(pages)
		return
	}
	flags := uint16(leafPage)
	if branch {
		flags = branchPage
	}
	page := appendPageHeader(b.piece, b.next, flags, uint16(len(items)), uint32(pages-1))
	offset := len(items) * elementBytes // from an element to its key
	for _, i := range items {
		if branch {
			page = native.AppendUint32(page, uint32(offset))
			page = native.AppendUint32(page, uint32(len(i.key)))
			page = native.AppendUint64(page, i.page)
		} else {
			page = native.AppendUint32(page, i.flags)
			page = native.AppendUint32(page, uint32(offset))
			page = native.AppendUint32(page, uint32(len(i.key)))
			page = native.AppendUint32(page, uint32(len(i.value)))
		}
		offset += len(i.key) + len(i.value) - elementBytes
	}
	for _, i := range items {
		page = append(append(page, i.key...), i.value...)
	}
	b.piece = pad(page)
	b.next += uint64(pages)
	if len(b.piece) >= pieceBytes {
		b.writePiece()
	}
}

// writePiece writes the collected pages.
func (b *Writer) writePiece() {
	if b.err == nil && len(b.piece) > 0 {
		_, b.err = b.w.Write(b.piece)
	}
	b.piece = b.piece[:0]
}

// pad appends zeros up to the end of the page.
func pad(b []byte) []byte { return append(b, make([]byte, padding(len(b)))...) }

// padding returns the bytes from an offset to the end of its page.
func padding(offset int) int { return (pageSize - offset%pageSize) % pageSize }
