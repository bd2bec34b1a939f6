package mvcc

import (
	"encoding/binary"
	"errors"

	"etcd.alt/internal/store"
)

// appendEntry appends the entry of a version. It has the data that the index needs in addition
// to the revision, as varints, followed by the key:
//
//	lease, create_revision, version, size of the record, key
//
// The entry of a tombstone is its key.
func appendEntry(b []byte, key string, v *version) []byte {
	if v.live() {
		b = binary.AppendUvarint(b, uint64(v.lease()))
		b = binary.AppendUvarint(b, uint64(v.create))
		b = binary.AppendUvarint(b, uint64(v.count))
		b = binary.AppendUvarint(b, uint64(v.size))
	}
	return append(b, key...)
}

// mostEntryOverhead returns the most bytes that an entry has beside its key.
func mostEntryOverhead(tombstone bool) int {
	if tombstone {
		return 0
	}
	return 3*binary.MaxVarintLen64 + binary.MaxVarintLen32
}

var errEntry = errors.New("mvcc: malformed entry")

// stored holds the fields of a live version's entry.
type stored struct {
	lease, create, count int64
	size                 uint32
}

// parseEntry splits the entry of a live version. The key aliases b.
func parseEntry(b []byte) (s stored, key []byte, err error) {
	var fields [4]uint64
	for i := range fields {
		x, n := binary.Uvarint(b)
		if n <= 0 {
			return s, nil, errEntry
		}
		fields[i], b = x, b[n:]
	}
	if int64(fields[1]) <= 0 || int64(fields[2]) <= 0 || fields[3] == 0 || fields[3] > 1<<32-1 {
		return s, nil, errEntry
	}
	return stored{int64(fields[0]), int64(fields[1]), int64(fields[2]), uint32(fields[3])}, b, nil
}

// decodeEntry makes the version of an entry. The key aliases b.
func decodeEntry(b []byte, rev store.Revision, tombstone bool) (key []byte, v *version, err error) {
	if tombstone {
		return b, newVersion(rev, 0, 0, 0), nil
	}
	s, key, err := parseEntry(b)
	if err != nil {
		return nil, nil, err
	}
	v = newVersion(rev, s.create, s.count, s.lease)
	v.size = s.size
	return key, v, nil
}

// RecordSize returns the size of the record that an entry of the store belongs to.
func RecordSize(entry []byte, tombstone bool) (int, error) {
	if tombstone {
		return fieldSize(len(entry)), nil
	}
	s, _, err := parseEntry(entry)
	return int(s.size), err
}
