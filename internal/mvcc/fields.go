package mvcc

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// Output sends a message in pieces.
type Output interface {
	// Buffer returns an empty buffer with room for n bytes. It may wait until the client has read.
	Buffer(n int) ([]byte, error)
	// Send sends the next piece, which must be in a buffer from Buffer. It takes ownership of b.
	Send(b []byte) error
}

// pieceBytes is the size of the pieces of a message. A larger record is one piece.
const pieceBytes = 64 << 10

// WriteFields writes the records of a pinned listing as a repeated field of a message, in the order
// of the answer. Each record is read directly to its place in the message. Errors are as for Each, but all pieces that were sent are valid.
func (l *Listing) WriteFields(field protowire.Number, out Output) error {
	r := turnReader{Listing: l}
	var list []found
	size := 0
	flush := func() error {
		if len(list) == 0 {
			return nil
		}
		err := r.writePiece(field, list, size, out)
		clear(list)
		list, size = list[:0], 0
		return err
	}
	err := l.selected(func(f found) error {
		n := fieldSize(l.sizeOf(f))
		if size+n > pieceBytes {
			if err := flush(); err != nil {
				return err
			}
		}
		list, size = append(list, f), size+n
		return nil
	})
	if err != nil {
		return err
	}
	return l.unlessSwept(flush())
}

func (r *turnReader) writePiece(field protowire.Number, list []found, size int, out Output) error {
	b, err := out.Buffer(size)
	if err != nil {
		return err
	}
	k := r.view.keyspace
	var cold []*found
	for i := range list {
		f := &list[i]
		kv, n := f.kv, r.sizeOf(*f)
		b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(n))
		f.kv = b[len(b) : len(b)+n : len(b)+n]
		b = b[:len(b)+n]
		if kv == nil {
			kv = k.cache.get(f.version)
		}
		if kv == nil {
			cold = append(cold, f)
		} else if err := f.take(kv); err != nil {
			return err
		}
	}
	sortByRevision(cold)
	if err := r.unlessSwept(r.read(list, cold)); err != nil {
		return err
	}
	return out.Send(b)
}

// take copies a record to f.kv, which is its place in a message or in a buffer.
func (f *found) take(record []byte) error {
	if len(record) != len(f.kv) {
		return fmt.Errorf("mvcc: the record of revision %d.%d has %d bytes instead of %d", f.version.main, f.version.revision().Sub, len(record), len(f.kv))
	}
	copy(f.kv, record)
	return nil
}
