package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// A segment is a header, records, an index, and a footer. All numbers are little-endian, all checksums are CRC-32C.
//
//	header   magic (8), from (8), to (8), checksum of these (4), zeros (4)
//	record   checksum of what follows (4), length of the value and the mark of a tombstone (4), main − from (4), sub (4), value
//	entry    main − from (4), sub (4), offset of the record (4)
//	footer   offset of the index (4), number of its entries (4), main − from (4) and sub (4) of the last record,
//	         checksum of the index and these (4), zeros (4), magic (8)
const (
	headerMagic = "etcdseg1"
	footerMagic = "etcdend1"

	headerBytes = 32
	recordBytes = 16
	entryBytes  = 12
	footerBytes = 32

	tombstoneBit = 1 << 31

	// blockBytes is the minimum distance in bytes between two indexed records. A read may copy a whole block, and the index
	// takes 12 bytes of memory for each. Readers accept blocks of any size.
	blockBytes = 1 << 10

	maxValue  = tombstoneBit - 1
	maxOffset = math.MaxUint32
)

// Span is the greatest difference between two main revisions in a segment.
const Span = math.MaxUint32

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// entry is an index entry. It points to the first record of a block.
type entry struct{ main, sub, offset uint32 }

func appendHeader(b []byte, from, to int64) []byte {
	begin := len(b)
	b = append(b, headerMagic...)
	b = binary.LittleEndian.AppendUint64(b, uint64(from))
	b = binary.LittleEndian.AppendUint64(b, uint64(to))
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[begin:], castagnoli))
	return append(b, 0, 0, 0, 0)
}

var errHeader = errors.New("it has no valid segment header")

func parseHeader(b []byte) (from, to int64, err error) {
	if len(b) < headerBytes || string(b[:8]) != headerMagic || binary.LittleEndian.Uint32(b[24:]) != crc32.Checksum(b[:24], castagnoli) ||
		binary.LittleEndian.Uint32(b[28:]) != 0 {
		return 0, 0, errHeader
	}
	from, to = int64(binary.LittleEndian.Uint64(b[8:])), int64(binary.LittleEndian.Uint64(b[16:]))
	if from < 0 || to < 0 || to != 0 && to <= from {
		return 0, 0, errHeader
	}
	return from, to, nil
}

// appendRecordHeader appends the header of a record. from is the first main
// revision of the segment.
func appendRecordHeader(b []byte, from int64, r *Record) []byte {
	length := uint32(len(r.Value))
	if r.Tombstone {
		length |= tombstoneBit
	}
	b = append(b, 0, 0, 0, 0)
	begin := len(b)
	b = binary.LittleEndian.AppendUint32(b, length)
	b = binary.LittleEndian.AppendUint32(b, uint32(r.Revision.Main-from))
	b = binary.LittleEndian.AppendUint32(b, uint32(r.Revision.Sub))
	sum := crc32.Update(crc32.Checksum(b[begin:], castagnoli), castagnoli, r.Value)
	binary.LittleEndian.PutUint32(b[begin-4:], sum)
	return b
}

var errCut = errors.New("a record is not whole")

// parseRecord reads the record at the beginning of b, without verifying its checksum. The value aliases b. size is the length of
// the record.
func parseRecord(b []byte, from int64) (r Record, size int, err error) {
	if len(b) < recordBytes {
		return r, 0, errCut
	}
	length := binary.LittleEndian.Uint32(b[4:])
	size = recordBytes + int(min(length&^tombstoneBit, math.MaxInt32-recordBytes)) // an int may have 32 bits
	if len(b) < size {
		return r, size, errCut
	}
	r.Tombstone = length&tombstoneBit != 0
	r.Revision = Revision{from + int64(binary.LittleEndian.Uint32(b[8:])), int64(binary.LittleEndian.Uint32(b[12:]))}
	r.Value = b[recordBytes:size:size]
	return r, size, nil
}

// intact reports whether the checksum of a whole record is right.
func intact(b []byte) bool { return binary.LittleEndian.Uint32(b) == crc32.Checksum(b[4:], castagnoli) }

// footer is the end of a sealed segment.
type footer struct {
	index   int64 // the end of the records; the index begins there, unless a crash left bytes in between
	entries []entry
	last    Revision // the last record
}

// append appends the index and the footer of a segment that begins at a revision.
func (f *footer) append(b []byte, from int64) []byte {
	begin := len(b)
	for _, e := range f.entries {
		b = binary.LittleEndian.AppendUint32(b, e.main)
		b = binary.LittleEndian.AppendUint32(b, e.sub)
		b = binary.LittleEndian.AppendUint32(b, e.offset)
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(f.index))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(f.entries)))
	b = binary.LittleEndian.AppendUint32(b, uint32(f.last.Main-from))
	b = binary.LittleEndian.AppendUint32(b, uint32(f.last.Sub))
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[begin:], castagnoli))
	b = append(b, 0, 0, 0, 0)
	return append(b, footerMagic...)
}

// parseFooter reads the last bytes of a segment. ok is false if the segment is not sealed. read returns n bytes of the file.
func parseFooter(b []byte, from, size int64, read func(n int, offset int64) ([]byte, error)) (f footer, ok bool, err error) {
	if len(b) != footerBytes || string(b[24:]) != footerMagic || binary.LittleEndian.Uint32(b[20:]) != 0 {
		return f, false, nil
	}
	count := int64(binary.LittleEndian.Uint32(b[4:]))
	start := size - footerBytes - count*entryBytes
	f.index = int64(binary.LittleEndian.Uint32(b))
	if start < headerBytes || f.index < headerBytes || f.index > start {
		return f, false, nil
	}
	index, err := read(int(count*entryBytes), start)
	if err != nil {
		return f, false, err
	}
	if binary.LittleEndian.Uint32(b[16:]) != crc32.Update(crc32.Checksum(index, castagnoli), castagnoli, b[:16]) {
		return f, false, nil
	}
	f.last = Revision{from + int64(binary.LittleEndian.Uint32(b[8:])), int64(binary.LittleEndian.Uint32(b[12:]))}
	f.entries = make([]entry, count)
	for i := range f.entries {
		at := index[i*entryBytes:]
		f.entries[i] = entry{binary.LittleEndian.Uint32(at), binary.LittleEndian.Uint32(at[4:]), binary.LittleEndian.Uint32(at[8:])}
	}
	return f, true, nil
}

// DamageError is returned for a damaged file.
type DamageError struct {
	Path   string
	Reason error
}

func (e *DamageError) Error() string { return fmt.Sprintf("%s is damaged: %v", e.Path, e.Reason) }

func (e *DamageError) Unwrap() error { return e.Reason }
