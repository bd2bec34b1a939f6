package segment

import (
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// writeBytes is the size of the write buffer. Even large values pass through it: readers share them, and
	// vfs.File.Write may change its argument.
	writeBytes = 256 << 10
	// startBytes is the number of bytes after which writeback is started. A sync of many bytes at once
	// would delay the syncs of the raft log.
	startBytes = 1 << 20
)

// writer writes a segment.
type writer struct {
	file vfs.File
	from int64
	buf  []byte // not written yet
	at   int64  // the file offset of the end of buf
	done int64  // the disk has begun to write the bytes before this offset
	footer

	header [recordBytes]byte // scratch buffer of add
}

// create makes a file for a segment that begins at a revision. to is 0, or the revision before which it ends.
func create(fs vfs.FS, path string, from, to int64) (*writer, error) {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	w := &writer{file: f, from: from, at: headerBytes}
	w.buf = appendHeader(make([]byte, 0, writeBytes), from, to)
	return w, nil
}

// room reports whether the segment can take a record.
func (w *writer) room(r *Record) bool {
	return r.Revision.Main-w.from <= Span && w.at+r.Bytes() <= maxOffset-int64(entryBytes*len(w.entries))
}

// add appends a record to the segment.
func (w *writer) add(r *Record) error {
	switch {
	case len(r.Value) > maxValue || r.Revision.Sub < 0 || r.Revision.Sub > math.MaxUint32 || !w.room(r):
		return fmt.Errorf("segment: the record %v of %d bytes does not fit", r.Revision, len(r.Value))
	case len(w.entries) > 0 && r.Revision.Compare(w.last) <= 0:
		return fmt.Errorf("segment: the record %v comes after %v", r.Revision, w.last)
	}
	if n := len(w.entries); n == 0 || w.at-int64(w.entries[n-1].offset) >= blockBytes {
		w.entries = append(w.entries, entry{uint32(r.Revision.Main - w.from), uint32(r.Revision.Sub), uint32(w.at)})
	}
	w.last = r.Revision
	if err := w.write(appendRecordHeader(w.header[:0], w.from, r)); err != nil {
		return err
	}
	return w.write(r.Value)
}

// write appends bytes to the buffer, and flushes it at each file offset that is a multiple of writeBytes. Linux caches such a
// write in one large folio, and an unaligned write in many small ones.
func (w *writer) write(b []byte) error {
	for len(b) > 0 {
		n := min(len(b), int(writeBytes-w.at%writeBytes))
		w.buf, b = append(w.buf, b[:n]...), b[n:]
		if w.at += int64(n); w.at%writeBytes != 0 {
			break
		}
		if err := w.flush(); err != nil {
			return err
		}
	}
	return nil
}

// start starts writeback of the bytes before offset, once startBytes have accumulated. It does not
// wait.
func (w *writer) start(offset int64) error {
	if offset-w.done < startBytes {
		return nil
	}
	w.done = offset
	_, err := w.file.SyncTo(offset)
	return err
}

// flush writes the buffer to the file.
func (w *writer) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	_, err := w.file.Write(w.buf)
	w.buf = w.buf[:0]
	if err != nil {
		return err
	}
	return w.start(w.at)
}

// sync makes the records durable.
func (w *writer) sync() error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.file.SyncData()
}

// bound rewrites the header with to, the exclusive upper bound of the segment's main revisions.
func (w *writer) bound(to int64) error {
	if err := w.flush(); err != nil {
		return err
	}
	_, err := w.file.WriteAt(appendHeader(nil, w.from, to), 0)
	return err
}

// seal writes the index, makes the segment durable, and closes it.
func (w *writer) seal() error {
	w.index = w.at
	w.buf = w.footer.append(w.buf, w.from)
	return errors.Join(w.sync(), w.file.Close())
}
