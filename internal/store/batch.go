package store

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"etcd.alt/internal/segment"
)

// Batch collects changes that are made together. It belongs to one goroutine. It copies all arguments except the values of records. Commit
// returns the first error of any call. Commit or Discard must be called, and no other method after it.
type Batch struct {
	store   *Store
	batch   *pebble.Batch
	records []segment.Record
	dropped *[]segment.Dropped // from droppedLists; nil without deleted records
	bytes   int                // total size of the values in records
	scratch []byte             // encoding buffer of SetApplied
	applied uint64             // the index passed to SetApplied, or 0
	err     error
}

// droppedLists has empty lists for Batch.dropped. A compaction deletes its records in thousands of batches.
var droppedLists = sync.Pool{New: func() any { return new([]segment.Dropped) }}

// NewBatch returns an empty batch.
func (s *Store) NewBatch() *Batch { return &Batch{store: s, batch: s.db.NewBatch()} }

// Grow makes room for n more calls of SetRecord, with entries of entryBytes in total.
func (b *Batch) Grow(n, entryBytes int) {
	b.records = slices.Grow(b.records, n)
	// The engine would double its buffer many times. It has no other way to reserve room in an existing batch.
	if size := n*entryOverhead + entryBytes; size > reusedBatchBytes {
		b.fail(b.batch.SetRepr(slices.Grow(b.batch.Repr(), size+appliedRoom)))
	}
}

// Sizes in the engine's batch.
const (
	entryOverhead    = 1 + 1 + (recordKeyBytes + 1) + 3 // the kind, the key with its length, and the length of an entry
	appliedRoom      = 4 << 10                          // for the applied record, which follows the entries
	reusedBatchBytes = 1 << 20                          // the engine reuses buffers up to this size
)

// SetRecord writes a record and its entry. The index is built from the entries at startup. value is an encoded
// KeyValue, which the caller must not modify afterwards. Records must be written in the order of their revisions, each
// revision once.
func (b *Batch) SetRecord(r Revision, tombstone bool, value, entry []byte) {
	var key [recordKeyBytes + 1]byte
	b.fail(b.batch.Set(appendEntryKey(key[:0], r, tombstone), entry, nil))
	if b.store.opts.InEngine {
		b.fail(b.batch.Set(appendRecordKey(key[:0], r, tombstone), value, nil))
		return
	}
	b.records = append(b.records, segment.Record{Revision: r, Tombstone: tombstone, Value: value})
	b.bytes += len(value)
}

// DeleteRecord deletes a record and its entry. tombstone must be as passed to SetRecord, and bytes the length of the
// value. Store.Record may still find the record until its space is reclaimed.
func (b *Batch) DeleteRecord(r Revision, tombstone bool, bytes int) {
	var key [recordKeyBytes + 1]byte
	if b.store.inEngine.Load() {
		b.fail(b.batch.Delete(appendRecordKey(key[:0], r, tombstone), nil))
	}
	b.fail(b.batch.Delete(appendEntryKey(key[:0], r, tombstone), nil))
	if b.dropped == nil {
		b.dropped = droppedLists.Get().(*[]segment.Dropped)
	}
	*b.dropped = append(*b.dropped, segment.Dropped{Revision: r, Bytes: bytes})
}

// Set writes a record of a space.
func (b *Batch) Set(s Space, key, value []byte) {
	var buf [64]byte
	b.fail(b.batch.Set(appendSpaceKey(buf[:0], s, key), value, nil))
}

// Delete deletes a record of a space.
func (b *Batch) Delete(s Space, key []byte) {
	var buf [64]byte
	b.fail(b.batch.Delete(appendSpaceKey(buf[:0], s, key), nil))
}

// DeleteSpace deletes all records of a space.
func (b *Batch) DeleteSpace(s Space) {
	b.fail(b.batch.DeleteRange(appendSpaceKey(nil, s, nil), []byte{byte(s) + 1}, nil))
}

// SetMeta writes a meta record.
func (b *Batch) SetMeta(name string, value []byte) {
	var buf [64]byte
	b.fail(b.batch.Set(append(append(buf[:0], byte(spaceMeta)), name...), value, nil))
}

// DeleteMeta deletes a meta record.
func (b *Batch) DeleteMeta(name string) { b.Delete(spaceMeta, []byte(name)) }

// Len returns the number of changes.
func (b *Batch) Len() int { return int(b.batch.Count()) }

// Bytes returns the size of the batch.
func (b *Batch) Bytes() int { return b.batch.Len() + b.bytes }

// Commit applies the batch. Reads see it immediately, but a crash loses it until a flush has
// ended. It blocks while the engine stalls writes; see MayStall.
func (b *Batch) Commit() error {
	defer b.Discard()
	if b.err != nil {
		return fmt.Errorf("store: batch: %w", b.err)
	}
	if err := b.store.alive(); err != nil {
		return err
	}
	if b.batch.Empty() {
		return nil
	}
	size := b.batch.Len()
	if err := b.write(); err != nil {
		return err
	}
	if b.applied != 0 {
		b.store.durability.committed.Store(b.applied)
	}
	if b.dropped != nil {
		b.store.drop(*b.dropped)
	}
	return b.store.committed(size)
}

// write passes the records to the segments, and then the entries to the engine.
func (b *Batch) write() error {
	b.store.committing.RLock()
	defer b.store.committing.RUnlock()
	if err := b.store.append(b.records); err != nil {
		return err
	}
	if err := b.apply(); err != nil {
		return fmt.Errorf("store: commit: %w", err)
	}
	return nil
}

func (b *Batch) apply() error {
	if around := b.store.opts.AroundCommit; around != nil {
		return around(b.applyNow)
	}
	return b.applyNow()
}

func (b *Batch) applyNow() error {
	s, batch := b.store, b.batch
	if !s.stall.near() {
		return s.db.Apply(batch, pebble.NoSync)
	}
	b.batch = nil // the engine may still have it when await returns
	var err error
	if dead := s.await(func() { err = errors.Join(s.db.Apply(batch, pebble.NoSync), batch.Close()) }); dead != nil {
		return dead
	}
	return err
}

// Discard releases the batch. Uncommitted changes are dropped.
func (b *Batch) Discard() {
	b.records = nil
	if b.dropped != nil {
		*b.dropped = (*b.dropped)[:0]
		droppedLists.Put(b.dropped)
		b.dropped = nil
	}
	if b.batch != nil {
		_ = b.batch.Close()
		b.batch = nil
	}
}

func (b *Batch) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}
