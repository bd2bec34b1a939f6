package mvcc

import "sync"

// whole is the memory for all records of a listing.
type whole struct {
	list    []found
	buf     []byte
	records [][]byte
}

var wholes = sync.Pool{New: func() any { return new(whole) }}

// Whole reads all records at once, and calls fn with them, in the order of the answer. They are valid only until fn returns, and
// must not be changed. The memory is reused, so the caller must limit Size. The errors are those of Each; after one, fn is not called.
func (l *Listing) Whole(fn func(records [][]byte)) (err error) {
	w := wholes.Get().(*whole)
	defer w.release()
	_ = l.selected(func(f found) error { // it returns only the errors of this function
		w.list = append(w.list, f)
		return nil
	})
	w.buf, err = l.view.keyspace.loadMany(w.list, w.buf)
	if err := l.unlessSwept(err); err != nil {
		return err
	}
	for i := range w.list {
		w.records = append(w.records, w.list[i].kv)
	}
	fn(w.records)
	return nil
}

func (w *whole) release() {
	clear(w.list)
	clear(w.records)
	w.list, w.records = w.list[:0], w.records[:0]
	wholes.Put(w)
}
