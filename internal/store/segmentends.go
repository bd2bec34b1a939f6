package store

import "etcd.alt/internal/segment"

// SegmentEnd has the last record of a segment, and the entry with its revision.
type SegmentEnd struct {
	Path   string // of the segment
	Record segment.Record
	Entry  []byte
	// Tombstone is the mark of the entry.
	Tombstone bool
}

// EachSegmentEnd calls fn for each segment, and returns its first error. The argument is valid during the call. A segment is
// skipped if its last record has no entry, or cannot be read: a later read reports that.
func (s *Store) EachSegmentEnd(fn func(SegmentEnd) error) error {
	records := s.records.NewReader()
	defer records.Close()
	for path, rev := range records.Ends() {
		record, err := records.ReadSized(Wanted{Revision: rev, Size: segment.AnySize})
		if err != nil {
			continue
		}
		for _, tombstone := range [...]bool{false, true} {
			entry, ok, err := s.get(appendEntryKey(nil, rev, tombstone), nil)
			if err == nil && ok {
				err = fn(SegmentEnd{path, record, entry, tombstone})
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
