package mvcc

import (
	"bytes"
	"fmt"

	"etcd.alt/internal/store"
)

// refuseForeignSegments compares the last record of each segment with its entry. If a data directory was copied over another one,
// a segment of the old history may stay, and cover the same revisions. Its checksums are right, so reads would return its values.
// The comparison misses a record that differs only in the bytes of its value.
func refuseForeignSegments(s *store.Store) error {
	return s.EachSegmentEnd(func(end store.SegmentEnd) error {
		if isOwn(end) {
			return nil
		}
		return fmt.Errorf("mvcc: %s does not belong to this store: its last record differs from the index; was a data directory copied over another one?", end.Path)
	})
}

// isOwn reports whether the record has the key and the other fields of the entry.
func isOwn(end store.SegmentEnd) bool {
	kv, err := decodeKeyValue(end.Record.Value)
	if err != nil || end.Record.Tombstone != end.Tombstone {
		return false
	}
	if end.Tombstone {
		return bytes.Equal(kv.key, end.Entry)
	}
	fields, key, err := parseEntry(end.Entry)
	return err == nil && bytes.Equal(kv.key, key) && fields == stored{kv.lease, kv.create, kv.count, uint32(len(end.Record.Value))}
}
