package mvcc

import (
	"errors"
	"fmt"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
)

// Changes calls fn, in order, for each stored change with a revision in [from, v.Revision]. The arguments
// revisions and bytes limit the number of revisions and the size of the keys and records read. Changes stops early at
// either limit, or when fn has returned false, but never within a revision. next is the revision to continue
// with. An error of fn ends the call at once.
//
// Changes first calls wanted with the key of a change. If it returns false, the change is skipped, and its record is not read.
// It then counts as at least skippedBytes.
//
// The Change, including its record and key, is valid only until fn returns. Errors:
// errs.Compacted if the history since from is incomplete, or a failure of the
// store, such as store.ErrReplaced.
func (v *View) Changes(from int64, revisions, bytes int, wanted func(key string) bool, fn func(*Change) (more bool, _ error)) (next int64, err error) {
	if from > v.Revision {
		return from, nil
	}
	last := min(v.Revision, from+int64(revisions)-1)
	records := v.keyspace.store.Records(store.Revision{Main: from}, store.Revision{Main: last + 1})
	defer records.Close()
	// The cursor reads a snapshot of the store, so only a sweep that began before it was opened can have
	// removed records.
	if from < v.Compacted || from < v.keyspace.sweeping.Load() {
		return 0, errs.Compacted
	}
	var c Change
	var tombstone []byte
	for more := true; records.Next(); {
		r := records.Revision()
		if r.Main > c.Revision.Main && (!more || bytes <= 0) {
			return r.Main, nil
		}
		key, size, err := changeAt(records)
		if err != nil {
			return 0, fmt.Errorf("mvcc: change %v: %w", r, err)
		}
		c = Change{Revision: r, Tombstone: records.Tombstone(), key: view(key)}
		if !wanted(c.key) {
			bytes -= max(len(key), skippedBytes)
			continue
		}
		if c.Tombstone { // its record has only the key
			tombstone = appendKeyValue(tombstone[:0], c.key, 0, 0, 0, "", 0)
			c.Record = tombstone
		} else if c.Record, err = records.ValueSized(size); err != nil {
			return 0, fmt.Errorf("mvcc: change %v: %w", r, err)
		}
		bytes -= len(c.Record)
		again, err := fn(&c)
		if err != nil {
			return 0, err
		}
		more = more && again
	}
	if err := records.Close(); err != nil {
		return 0, fmt.Errorf("mvcc: changes from revision %d: %w", from, err)
	}
	return last + 1, nil
}

// skippedBytes is the least that a skipped change counts against the limit of bytes. A revision may have many changes.
const skippedBytes = 256

// changeAt returns the key and the size of the record at a cursor, from its entry. The key is valid until the cursor moves.
// The size of a tombstone is 0.
func changeAt(records *store.Records) (key []byte, size int, err error) {
	entry, err := records.Entry()
	if err != nil || records.Tombstone() {
		return entry, 0, err
	}
	e, key, err := parseEntry(entry)
	return key, int(e.size), err
}

// Creates reports whether the change has created the key.
func (c *Change) Creates() bool {
	if c.Tombstone {
		return false
	}
	if c.version != nil {
		return c.version.create == c.version.main
	}
	kv, err := decodeKeyValue(c.Record)
	return err == nil && kv.create == kv.mod
}

// Previous returns the record that the key of a change had before the change's
// revision. It is nil if the key did not exist, or if that record is compacted. It
// may read the disk. Its error is a failure of the store.
//
// A record that is not cached is read into buf, if it fits. It does not enter the cache, where it would evict live values.
func (v *View) Previous(c *Change, buf []byte) ([]byte, error) {
	before := c.Revision.Main - 1
	if before < v.Compacted || c.Creates() {
		return nil, nil
	}
	head := c.version // a change of an Update has its version
	if head == nil {
		head = v.tree.get(c.key)
	}
	old := v.at(c.key, head, before)
	if old == nil {
		return nil, nil
	}
	if record := v.keyspace.cache.get(old); record != nil {
		return record, nil
	}
	record, _, err := v.keyspace.store.RecordSized(old.record(), buf)
	switch {
	case errors.Is(err, store.ErrNotFound) && before < v.keyspace.sweeping.Load():
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("mvcc: what %v has replaced: %w", c.Revision, err)
	}
	return record, nil
}
