package mvcc

import (
	"bytes"
	"fmt"

	"etcd.alt/api/mvccpb"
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
	record, entry, tombstone := end.Record, end.Entry, end.Tombstone
	var kv mvccpb.KeyValue
	if record.Tombstone != tombstone || kv.UnmarshalVTUnsafe(record.Value) != nil {
		return false
	}
	if tombstone {
		return bytes.Equal(kv.Key, entry)
	}
	fields, key, err := parseEntry(entry)
	return err == nil && bytes.Equal(kv.Key, key) && fields == stored{kv.Lease, kv.CreateRevision, kv.Version, uint32(len(record.Value))}
}
