package mvcc

import (
	"cmp"
	"errors"
	"fmt"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
)

// ListedChanges is like Changes, but reads only the changes of an agenda, up to the end of its span. The agenda must cover from.
// If a compaction has reached from meanwhile, the error is errs.Compacted. The agenda then does not cover from in later views.
func (v *View) ListedChanges(a *Agenda, from int64, bytes int, fn func(*Change) (more bool, _ error)) (next int64, err error) {
	r := changeReader{store: v.keyspace.store}
	if r.records, err = r.store.NewRecordReader(); err != nil {
		return 0, fmt.Errorf("mvcc: changes from revision %d: %w", from, err)
	}
	defer r.close()
	if v.swept(from) {
		return 0, errs.Compacted
	}
	end := min(a.until, v.Revision+1)
	listed := a.changes[a.index(from):a.index(end)]
	request := func(window *Window, step int) {
		if window.visits++; !isTombstone(listed[step]) {
			window.addRecord(listed[step])
		}
	}
	var c Change
	more, ahead := true, v.ReadAhead()
	for i, w := range listed {
		if w.Revision.Main > c.Revision.Main && (!more || bytes <= 0) {
			return w.Revision.Main, nil
		}
		ahead.Before(i, len(listed), request)
		if c, err = r.read(w); errors.Is(err, store.ErrNotFound) && v.swept(from) {
			return 0, errs.Compacted
		} else if err != nil {
			return 0, fmt.Errorf("mvcc: change %v: %w", w.Revision, err)
		}
		bytes -= len(c.Record)
		again, err := fn(&c)
		if err != nil {
			return 0, err
		}
		more = more && again
	}
	return end, nil
}

// isTombstone reports whether a result of version.record belongs to a tombstone.
func isTombstone(w store.Wanted) bool { return w.Size == 0 }

// changeReader reads changes with ascending revisions. A put needs only its record. A deletion needs only its entry, and entries
// lie closer together than records.
type changeReader struct {
	store     *store.Store
	records   store.RecordReader
	entries   *store.Records // nil until the first deletion
	tombstone []byte
}

// read returns a change that is valid until the next call. The error of a missing change is store.ErrNotFound.
func (r *changeReader) read(w store.Wanted) (Change, error) {
	if isTombstone(w) {
		key, err := r.entry(w.Revision)
		r.tombstone = appendKeyValue(r.tombstone[:0], key, 0, 0, 0, "", 0)
		return Change{Revision: w.Revision, Tombstone: true, Record: r.tombstone, key: view(key)}, err
	}
	record, err := r.records.Read(w)
	if err != nil {
		return Change{}, err
	}
	kv, err := decodeKeyValue(record)
	return Change{Revision: w.Revision, Record: record, key: view(kv.key)}, err
}

// seekSteps is about the number of steps of a cursor that take as long as one seek.
const seekSteps = 8

// entry returns the entry of a revision.
func (r *changeReader) entry(due store.Revision) ([]byte, error) {
	if r.entries == nil {
		r.entries = r.store.Entries(due, store.Revision{})
	}
	for steps := int64(0); r.entries.Next(); steps++ {
		switch at := r.entries.Revision(); {
		case at == due:
			return r.entries.Entry()
		case at.Compare(due) > 0:
			return nil, store.ErrNotFound
		case max(steps, due.Main-at.Main) >= seekSteps:
			r.entries.SkipTo(due)
		}
	}
	return nil, cmp.Or(r.entries.Close(), store.ErrNotFound)
}

func (r *changeReader) close() {
	if r.entries != nil {
		_ = r.entries.Close() // entry has reported the errors of its steps
	}
	r.records.Close()
}
