package store

import (
	"errors"
	"fmt"

	"etcd.alt/internal/segment"
)

// ReadRecords reads the records of live versions with ascending revisions. It calls fn once for each, in any order,
// with its index in list. The value is valid during the call. This costs less than separate reads, and the records that
// are not in memory are requested from the disk all at once. onDisk is their number; it may include their neighbours.
func (r *reader) ReadRecords(list []Wanted, fn func(i int, value []byte)) (onDisk int, err error) {
	if err := r.enter(); err != nil {
		return 0, err
	}
	defer r.leave()
	records := r.records.NewReader()
	defer records.Close()
	read := func(i int, from func(*segment.Reader, Wanted) (segment.Record, error)) error {
		one, err := from(records, list[i])
		if errors.Is(err, segment.ErrNotFound) {
			one.Value, _, err = r.record(list[i], nil)
		}
		if err == nil {
			fn(i, one.Value)
		}
		return err
	}
	failed := func(err error) error { return fmt.Errorf("store: read %d records: %w", len(list), r.cause(err)) }
	var requested []int
	for i := range list {
		if err := read(i, (*segment.Reader).Request); errors.Is(err, segment.ErrRequested) {
			requested = append(requested, i)
		} else if err != nil {
			return 0, failed(err)
		}
	}
	for _, i := range requested {
		if err := read(i, (*segment.Reader).ReadSized); err != nil {
			return 0, failed(err)
		}
	}
	return len(requested), nil
}

// RecordReader reads records of known revisions. Unlike Records, it does not search the engine for their entries. It belongs to one
// goroutine, and keeps the files of the records until Close.
type RecordReader struct {
	reader  *reader
	records *segment.Reader
}

// NewRecordReader returns a reader of the records that exist now. The caller must close it.
func (r *reader) NewRecordReader() (RecordReader, error) {
	if err := r.enter(); err != nil {
		return RecordReader{}, err
	}
	return RecordReader{r, r.records.NewReader()}, nil
}

// Read returns the value of a record, which is valid until the next call. Neighbours with ascending revisions share a system call.
// Errors: ErrNotFound, or a failure of the store. A deleted record may still be found.
func (c RecordReader) Read(w Wanted) ([]byte, error) {
	if err := c.reader.alive(); err != nil {
		return nil, err
	}
	one, err := c.records.ReadSized(w)
	if errors.Is(err, segment.ErrNotFound) {
		value, _, err := c.reader.RecordSized(w, nil) // a record of format 2
		return value, err
	}
	if err != nil {
		return nil, fmt.Errorf("store: read record %v: %w", w.Revision, c.reader.cause(err))
	}
	return one.Value, nil
}

// Close releases the files. It must be called once.
func (c RecordReader) Close() {
	_ = c.records.Close() // the files were only read
	c.reader.leave()
}
