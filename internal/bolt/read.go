package bolt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// ErrNoDatabase is returned by Open for a file that does not begin like a bbolt database.
var ErrNoDatabase = errors.New("not a bbolt database")

const (
	maxPageSize = 64 << 10
	maxDepth    = 32 // a tree of this depth would not fit on any disk
	// maxElement limits the allocation that a damaged length field can cause.
	maxElement = 1 << 30
	// maxReused limits the buffers that a walk keeps, one for each depth.
	maxReused = 2 << 20
)

// File is a database that is open for reading. Its methods may be called by several goroutines.
type File struct {
	from io.ReaderAt
	meta meta
}

// Open reads the meta data of a database that is size bytes long. It returns ErrNoDatabase, a read error, or an
// error for a truncated file.
func Open(from io.ReaderAt, size int64) (*File, error) {
	f := &File{from: from}
	found := false
	// The second meta page begins one page into the file. If the first one is damaged, the page size is not known, so each size is
	// tried. No later page may count: a client can give a value the form of a meta page.
	for at := int64(0); at <= maxPageSize; at = max(2*at, 1024) {
		if found && at != int64(f.meta.pageSize) {
			continue
		}
		b := make([]byte, pageHeaderBytes+metaBytes)
		if n, err := from.ReadAt(b, at); n < len(b) {
			if err == io.EOF {
				break
			}
			return nil, err
		}
		m, ok := parseMeta(b[pageHeaderBytes:])
		if ok && (at == 0 || int64(m.pageSize) == at) && (!found || m.txid > f.meta.txid) {
			f.meta, found = m, true
		}
	}
	m := f.meta
	switch {
	case !found || m.pageSize < 1024 || m.pageSize > maxPageSize:
		return nil, ErrNoDatabase
	case m.pages > uint64(size)/uint64(m.pageSize):
		return nil, fmt.Errorf("the file is cut off: it has %d bytes, and should have %d pages of %d", size, m.pages, m.pageSize)
	}
	return f, nil
}

// Bytes returns the size of all pages, used or free. The file may be larger.
func (f *File) Bytes() int64 { return int64(f.meta.pages) * int64(f.meta.pageSize) }

// Buckets calls fn with the name of each bucket, in their order.
func (f *File) Buckets(fn func(name []byte) error) error {
	return f.walk(f.meta.root, func(e element) error {
		if e.flags&bucketElement == 0 {
			return nil
		}
		return fn(e.key)
	})
}

// ForEach calls fn with each key of a bucket and its value, in the order of the keys. The key and
// the value are valid only until fn returns. found is false if there is no such bucket.
func (f *File) ForEach(bucket string, fn func(key, value []byte) error) (found bool, err error) {
	var inside []byte
	err = f.walk(f.meta.root, func(e element) error {
		if e.flags&bucketElement != 0 && string(e.key) == bucket {
			inside = append([]byte{}, e.value...)
		}
		return nil
	})
	if err != nil || inside == nil {
		return false, err
	}
	if len(inside) < bucketBytes {
		return true, fmt.Errorf("bucket %q is damaged", bucket)
	}
	each := func(e element) error {
		if e.flags&bucketElement != 0 {
			return nil
		}
		return fn(e.key, e.value)
	}
	if root := f.meta.order.Uint64(inside); root != 0 {
		err = f.walk(root, each)
	} else { // a small bucket is stored inline, in its parent's leaf
		err = leaf(f.meta.order, inside[bucketBytes:], ascending(each))
	}
	if err != nil {
		return true, fmt.Errorf("bucket %q: %w", bucket, err)
	}
	return true, nil
}

type element struct {
	flags      uint32
	key, value []byte
}

// walk calls fn with each element of the leaves below a page.
func (f *File) walk(page uint64, fn func(element) error) error {
	w := walk{file: f, fn: ascending(fn)}
	return w.descend(page, 0)
}

// walk is a traversal of a tree. Damaged branches may form a cycle, so it counts the visited pages.
type walk struct {
	file  *File
	fn    func(element) error
	pages uint64
	bufs  [maxDepth + 1][]byte // of the page at each depth
}

func (w *walk) descend(id uint64, depth int) error {
	order := w.file.meta.order
	page, err := w.file.page(id, w.bufs[depth])
	if err != nil {
		return err
	}
	if cap(page) <= maxReused {
		w.bufs[depth] = page
	}
	w.pages += uint64(len(page)) / uint64(w.file.meta.pageSize)
	count := int(order.Uint16(page[10:]))
	switch flags := order.Uint16(page[8:]); {
	case depth == maxDepth || w.pages > w.file.meta.pages:
		return fmt.Errorf("page %d is damaged: it is part of a circle, or overlaps others", id)
	case count == 0 && (depth > 0 || flags&leafPage == 0):
		return fmt.Errorf("page %d is damaged: it is empty", id)
	case flags&leafPage != 0:
		if err := leaf(order, page, w.fn); errors.Is(err, errPage) || errors.Is(err, errOrder) {
			return fmt.Errorf("page %d %w", id, err)
		} else if err != nil {
			return err
		}
		return nil
	case flags&branchPage == 0:
		return fmt.Errorf("page %d is damaged: it is neither a leaf nor a branch", id)
	}
	if pageHeaderBytes+count*elementBytes > len(page) {
		return fmt.Errorf("page %d %w", id, errPage)
	}
	for i := range count {
		child := order.Uint64(page[pageHeaderBytes+i*elementBytes+8:])
		if err := w.descend(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// page reads a page and those that it overflows into. It uses the memory of buf if that is large enough.
func (f *File) page(id uint64, buf []byte) ([]byte, error) {
	if id < 2 || id >= f.meta.pages {
		return nil, fmt.Errorf("page %d is named, and the file has %d", id, f.meta.pages)
	}
	order, size := f.meta.order, int64(f.meta.pageSize)
	page := slices.Grow(buf[:0], int(size))[:size]
	if _, err := f.from.ReadAt(page, int64(id)*size); err != nil {
		return nil, fmt.Errorf("page %d: %w", id, err)
	}
	if is := order.Uint64(page); is != id {
		return nil, fmt.Errorf("page %d is damaged: it says that it is page %d", id, is)
	}
	more := int64(order.Uint32(page[12:]))
	if more == 0 {
		return page, nil
	}
	if uint64(more) >= f.meta.pages-id || more*size > maxElement {
		return nil, fmt.Errorf("page %d is damaged: it overflows into %d pages, and the file has %d", id, more, f.meta.pages)
	}
	page = slices.Grow(page, int(more*size))[:(1+more)*size]
	if _, err := f.from.ReadAt(page[size:], int64(id+1)*size); err != nil {
		return nil, fmt.Errorf("page %d: %w", id, err)
	}
	return page, nil
}

var (
	errPage  = errors.New("is damaged: an element lies outside")
	errOrder = errors.New("is damaged: its keys are out of order")
)

// ascending returns fn with a check that each key is greater than the one before. Pages have no checksum, so the order is
// the only sign of a branch that names a wrong page.
func ascending(fn func(element) error) func(element) error {
	var last []byte
	return func(e element) error {
		if bytes.Compare(e.key, last) <= 0 {
			return errOrder
		}
		last = append(last[:0], e.key...)
		return fn(e)
	}
}

// leaf calls fn with each element of a leaf.
func leaf(order binary.ByteOrder, page []byte, fn func(element) error) error {
	if len(page) < pageHeaderBytes {
		return errPage
	}
	for i := range int(order.Uint16(page[10:])) {
		at := pageHeaderBytes + i*elementBytes
		if at+elementBytes > len(page) {
			return errPage
		}
		e := page[at:]
		offset, key, value := uint64(order.Uint32(e[4:])), uint64(order.Uint32(e[8:])), uint64(order.Uint32(e[12:]))
		if offset+key+value > uint64(len(e)) {
			return errPage
		}
		err := fn(element{order.Uint32(e), e[offset : offset+key], e[offset+key : offset+key+value]})
		if err != nil {
			return err
		}
	}
	return nil
}
