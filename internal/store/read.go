package store

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"etcd.alt/internal/segment"
)

// ErrNotFound is returned by Record for a revision that has no record.
var ErrNotFound = errors.New("store: no record at this revision")

// reader has the methods of a Store that read. They may be called from any goroutine.
type reader struct {
	source pebble.Reader
	enter  func() error // if it returns nil, leave must be called
	leave  func()
	alive  func() error
	damage func(error)   // marks the store as dead because a file is damaged
	failed chan struct{} // closed when the engine has failed to write, and may hold its locks for ever

	records  *segment.Log
	inEngine atomic.Bool // there may be records in the engine
}

// Wanted names a record and its size.
type Wanted = segment.Wanted

// Record reads one record and returns its value in buf, or in a new slice if buf is nil or too small.
func (r *reader) Record(rev Revision, buf []byte) (value []byte, tombstone bool, err error) {
	return r.RecordSized(Wanted{Revision: rev, Size: segment.AnySize}, buf)
}

// RecordSized is Record for a record of a known size.
func (r *reader) RecordSized(w Wanted, buf []byte) (value []byte, tombstone bool, err error) {
	if err := r.enter(); err != nil {
		return nil, false, err
	}
	defer r.leave()
	value, tombstone, err = r.record(w, buf)
	if err != nil && !errors.Is(err, ErrNotFound) {
		err = fmt.Errorf("store: read record %v: %w", w.Revision, err)
	}
	return value, tombstone, err
}

// RecordAtOnce appends a record to buf. It returns nil if the read would wait for a disk, or fails for any reason.
// onDisk is as for segment.Reader.ReadAtOnce.
func (r *reader) RecordAtOnce(w Wanted, buf []byte) (record []byte, onDisk bool) {
	if r.enter() != nil {
		return nil, false
	}
	defer r.leave()
	records := r.records.NewReader()
	defer records.Close()
	one, ok, onDisk := records.ReadAtOnce(w)
	if !ok {
		return nil, onDisk
	}
	return append(buf, one.Value...), false
}

// Prefetch is segment.Reader.Prefetch. It does nothing if the store cannot be read any more.
func (r *reader) Prefetch(list ...Wanted) {
	if r.enter() != nil {
		return
	}
	defer r.leave()
	records := r.records.NewReader()
	defer records.Close()
	records.Prefetch(list...)
}

// Waits is segment.Log.Waits.
func (r *reader) Waits() uint64 { return r.records.Waits() }

func (r *reader) record(w Wanted, buf []byte) (value []byte, tombstone bool, err error) {
	inEngine := r.inEngine.Load()
	for {
		records := r.records.NewReader()
		one, err := records.ReadSized(w)
		if err == nil {
			value = append(buf[:0], one.Value...)
		}
		_ = records.Close()
		if !errors.Is(err, segment.ErrNotFound) {
			return value, one.Tombstone, r.cause(err)
		}
		if !inEngine {
			return nil, false, ErrNotFound
		}
		// Records of format 2 move from the engine into segments. If a record is not in the engine any more, it is in a segment.
		inEngine = false
		var key [recordKeyBytes + 1]byte
		for _, tombstone := range [...]bool{false, true} {
			if value, ok, err := r.get(appendRecordKey(key[:0], w.Revision, tombstone), buf); err != nil || ok {
				return value, tombstone, err
			}
		}
	}
}

// Get reads a record of a space. The value belongs to the caller.
func (r *reader) Get(s Space, key []byte) (value []byte, ok bool, err error) {
	var buf [64]byte
	value, ok, err = r.get(appendSpaceKey(buf[:0], s, key), nil)
	if err != nil {
		return nil, false, fmt.Errorf("store: read %q of space %q: %w", key, byte(s), err)
	}
	return value, ok, nil
}

// Meta reads a meta record. The value belongs to the caller.
func (r *reader) Meta(name string) (value []byte, ok bool, err error) {
	return r.Get(spaceMeta, []byte(name))
}

func (r *reader) get(key, buf []byte) (value []byte, ok bool, err error) {
	if err := r.enter(); err != nil {
		return nil, false, err
	}
	var found []byte
	ended, err := r.unlessFailed(func() error {
		defer r.leave()
		v, closer, err := r.source.Get(key)
		if err != nil {
			return err
		}
		found = append([]byte{}, v...)
		return closer.Close()
	})
	switch {
	case !ended:
		return nil, false, r.cause(ErrDead)
	case errors.Is(err, pebble.ErrNotFound):
		return nil, false, nil
	case err != nil:
		return nil, false, r.cause(err)
	case buf == nil:
		return found, true, nil
	}
	return append(buf[:0], found...), true, nil
}

// unlessFailed runs read on a goroutine of its own, and waits. The last reader of replaced tables needs the engine's
// lock, and an engine that fails to write keeps that lock for ever. In that case ended is false, and read may still run.
func (r *reader) unlessFailed(read func() error) (ended bool, err error) {
	result := make(chan error, 1)
	go func() { result <- read() }()
	select {
	case err := <-result:
		return true, err
	case <-r.failed:
		return false, nil
	}
}

// cause returns the reason for a failed read. If the store is dead, it returns the store's fatal error, which names any damaged file.
// Damage in a segment marks the store as dead.
func (r *reader) cause(err error) error {
	if damage, ok := errors.AsType[*segment.DamageError](err); ok {
		r.damage(damage)
	}
	if dead := r.alive(); err != nil && dead != nil {
		return dead
	}
	return err
}

// Cursor walks over keys in ascending order: for c.Next() { ... }; c.Close(). It reads a snapshot taken at its creation, pins that
// snapshot's files and memory until Close, and belongs to one goroutine.
type Cursor struct {
	iter    *pebble.Iterator
	old     *pebble.Iterator // over records of format 2; nil if there are none
	reader  *reader
	started bool
	seek    []byte // if not empty, Next moves to the first key that is not below it
	err     error
}

// cursor makes a cursor over the keys from ≤ key < to.
func (r *reader) cursor(from, to []byte, durable bool) Cursor {
	if err := r.enter(); err != nil {
		return Cursor{err: err}
	}
	iter, err := r.source.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to, OnlyReadGuaranteedDurable: durable})
	if err != nil {
		r.leave()
	}
	return Cursor{iter: iter, reader: r, err: r.cause(err)}
}

// Next moves to the next key. The first call moves to the first key. It returns false at the end and after an error, which Close returns.
func (c *Cursor) Next() bool {
	if c.err == nil {
		c.err = c.reader.alive()
	}
	switch {
	case c.err != nil:
		return false
	case len(c.seek) > 0:
		key := c.seek
		c.seek, c.started = key[:0], true
		return c.iter.SeekGE(key)
	case c.started:
		return c.iter.Next()
	}
	c.started = true
	return c.iter.First()
}

// ends returns the revisions of the first and the last record of a cursor that has not begun. ok is false if there are none.
func (c *Cursor) ends() (first, last Revision, ok bool, err error) {
	if !c.Next() {
		return first, last, false, nil
	}
	first, _, err = parseRecordKey(c.iter.Key())
	if err == nil && c.iter.Last() {
		last, _, err = parseRecordKey(c.iter.Key())
	}
	return first, last, err == nil, err
}

// Value returns the value at the cursor. It is valid until the next call of a method. It is
// read from disk only by this call.
func (c *Cursor) Value() ([]byte, error) {
	value, err := c.iter.ValueAndErr()
	if err != nil {
		return nil, fmt.Errorf("store: read value: %w", c.reader.cause(err))
	}
	return value, nil
}

// Close ends the cursor and returns the error that ended the walk, if one did. Further calls do nothing.
func (c *Cursor) Close() error {
	if c.iter == nil {
		return c.err
	}
	open := *c
	c.iter, c.old = nil, nil
	err := open.iter.Error()
	if ended, closeErr := c.reader.unlessFailed(open.release); ended {
		err = closeErr
	}
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("store: scan: %w", c.reader.cause(err))
	}
	return c.err
}

// release closes the iterators.
func (c *Cursor) release() (err error) {
	if c.old != nil {
		err = c.old.Close()
	}
	err = errors.Join(err, c.iter.Close())
	c.reader.leave()
	return err
}

// Records is a Cursor over records or their entries.
type Records struct {
	Cursor
	revision  Revision
	tombstone bool

	values *segment.Reader // nil for entries
}

// Records returns a cursor over the records from ≤ revision < to in the order of their revisions. If to is zero, there is no upper bound.
func (r *reader) Records(from, to Revision) *Records {
	if err := r.enter(); err != nil {
		return &Records{err: err}
	}
	defer r.leave() // by then the cursor holds its own reference to the engine, or has failed
	old, err := r.oldRecords()
	for {
		// The cursor over the entries and the segment reader are not opened atomically. If a segment was replaced in
		// between, the record of an entry may be gone, so both are opened again.
		before := r.records.NewReader()
		c := r.Entries(from, to)
		c.values = r.records.NewReader()
		same := c.values.Same(before)
		_ = before.Close()
		if err = errors.Join(err, c.err); err != nil && old != nil {
			_ = old.Close()
			old = nil
		}
		if same || err != nil {
			c.old, c.err = old, err
			return c
		}
		_ = c.Close()
	}
}

// oldRecords returns an iterator over the records of format 2, nil if there are none.
func (r *reader) oldRecords() (*pebble.Iterator, error) {
	if !r.inEngine.Load() {
		return nil, nil
	}
	if err := r.enter(); err != nil {
		return nil, err
	}
	defer r.leave()
	return r.source.NewIter(&pebble.IterOptions{LowerBound: []byte{recordPrefix}, UpperBound: []byte{recordEnd}})
}

// Value returns the value at the cursor, valid until the next call of a method. It is read from disk only when asked for.
func (c *Records) Value() ([]byte, error) { return c.ValueSized(segment.AnySize) }

// ValueSized is Value for a value of size bytes; see Wanted.
func (c *Records) ValueSized(size int) ([]byte, error) {
	if c.values == nil {
		return c.Cursor.Value()
	}
	one, err := c.values.ReadSized(Wanted{Revision: c.revision, Size: size})
	if errors.Is(err, segment.ErrNotFound) && c.old != nil {
		var key [recordKeyBytes + 1]byte
		want := appendRecordKey(key[:0], c.revision, c.tombstone)
		if c.old.SeekGE(want) && bytes.Equal(c.old.Key(), want) {
			one.Value, err = c.old.ValueAndErr()
		} else if c.old.Error() != nil {
			err = c.old.Error()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("store: read record %v: %w", c.revision, c.reader.cause(err))
	}
	return one.Value, nil
}

// Close ends the cursor and returns the error that ended the walk, if one did. Further calls do nothing.
func (c *Records) Close() error {
	if c.values != nil {
		_ = c.values.Close()
		c.values = nil
	}
	return c.Cursor.Close()
}

// Entries returns a cursor over the entries of the records from ≤ revision < to, in the order of their revisions.
func (r *reader) Entries(from, to Revision) *Records {
	end := []byte{entryPrefix + 1}
	if to != (Revision{}) {
		end = appendEntryKey(nil, to, false)
	}
	return &Records{Cursor: r.cursor(appendEntryKey(nil, from, false), end, false)}
}

// Next moves to the next record.
func (c *Records) Next() bool { return c.nextKey() }

// SkipTo makes the next call of Next move to the first record at or above a revision.
func (c *Records) SkipTo(r Revision) { c.seek = appendEntryKey(c.seek[:0], r, false) }

func (c *Records) nextKey() bool {
	if !c.Cursor.Next() {
		return false
	}
	c.revision, c.tombstone, c.err = parseRecordKey(c.iter.Key())
	return c.err == nil
}

// Revision returns the revision of the record at the cursor.
func (c *Records) Revision() Revision { return c.revision }

// Entry returns the entry of the record at the cursor, valid until Next. It does not read the record.
func (c *Records) Entry() ([]byte, error) { return c.Cursor.Value() }

// Tombstone reports whether the record at the cursor is a tombstone.
func (c *Records) Tombstone() bool { return c.tombstone }

// LastRecord returns the newest revision with a record. ok is false if there is none.
func (r *reader) LastRecord() (rev Revision, ok bool, err error) {
	return r.lastEntry([]byte{entryPrefix + 1})
}

// lastEntry returns the newest revision with an entry that sorts below the given key.
func (r *reader) lastEntry(before []byte) (rev Revision, ok bool, err error) {
	c := r.cursor([]byte{entryPrefix}, before, false)
	if c.err == nil && c.iter.Last() {
		rev, _, err = parseRecordKey(c.iter.Key())
		ok = err == nil
	}
	return rev, ok, errors.Join(err, c.Close())
}

// SpaceCursor is a Cursor over the records of a space.
type SpaceCursor struct{ Cursor }

// Space returns a cursor over the records of a space in the order of their keys, beginning with the first that is ≥ from.
func (r *reader) Space(s Space, from []byte) *SpaceCursor {
	return &SpaceCursor{r.cursor(appendSpaceKey(nil, s, from), []byte{byte(s) + 1}, false)}
}

// Key returns the key at the cursor, without its space, valid until Next.
func (c *SpaceCursor) Key() []byte { return c.iter.Key()[1:] }

// meta returns a cursor over one meta record, of the durable state or of the newest.
func (r *reader) meta(name string, durable bool) *SpaceCursor {
	key := appendSpaceKey(nil, spaceMeta, []byte(name))
	return &SpaceCursor{r.cursor(key, append(key[:len(key):len(key)], 0), durable)}
}
