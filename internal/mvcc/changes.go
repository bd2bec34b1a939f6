package mvcc

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
)

// Changes calls fn, in order, for each stored change with a revision in [from, v.Revision]. The arguments
// revisions and bytes limit the number of revisions and the total size of the records. Changes stops early at
// either limit, or when fn has returned false, but never within a revision. next is the revision to continue
// with.
//
// The Change, including its record and key, is valid only until fn returns. Errors:
// errs.Compacted if the history since from is incomplete, or a failure of the
// store, such as store.ErrReplaced.
func (v *View) Changes(from int64, revisions, bytes int, fn func(*Change) bool) (next int64, err error) {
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
	for more := true; records.Next(); {
		r := records.Revision()
		if r.Main > c.Revision.Main && (!more || bytes <= 0) {
			return r.Main, nil
		}
		record, err := records.Value()
		var key []byte
		if err == nil {
			key, err = keyOf(record)
		}
		if err != nil {
			return 0, fmt.Errorf("mvcc: change %v: %w", r, err)
		}
		c = Change{Revision: r, Tombstone: records.Tombstone(), Record: record, key: view(key)}
		bytes -= len(record)
		more = fn(&c) && more
	}
	if err := records.Close(); err != nil {
		return 0, fmt.Errorf("mvcc: changes from revision %d: %w", from, err)
	}
	return last + 1, nil
}

// keyOf returns the key of a record. It aliases the record.
func keyOf(record []byte) ([]byte, error) {
	if f, typ, n := protowire.ConsumeTag(record); f == fieldKey && typ == protowire.BytesType {
		if key, m := protowire.ConsumeBytes(record[n:]); m >= 0 {
			return key, nil
		}
	}
	return nil, errRecord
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
func (v *View) Previous(c *Change) ([]byte, error) {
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
	record, err := v.keyspace.load(old)
	switch {
	case errors.Is(err, store.ErrNotFound) && before < v.keyspace.sweeping.Load():
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("mvcc: what %v has replaced: %w", c.Revision, err)
	}
	return record, nil
}
