package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"etcd.alt/internal/store"
)

// SetRecord writes an imported record: the KeyValue of a version, or the key of a tombstone. It
// returns an error if the record is malformed or does not match rev.
func SetRecord(b *store.Batch, rev store.Revision, tombstone bool, record []byte) error {
	kv, err := decodeKeyValue(record)
	switch {
	case err != nil:
		return fmt.Errorf("revision %d.%d: %w", rev.Main, rev.Sub, err)
	case rev.Main <= 0 || rev.Sub < 0 || !tombstone && (kv.mod != rev.Main || kv.create <= 0 || kv.create > kv.mod || kv.count <= 0 || uint64(len(record)) > 1<<32-1):
		return fmt.Errorf("revision %d.%d: the record says revision %d, created at %d, version %d", rev.Main, rev.Sub, kv.mod, kv.create, kv.count)
	}
	v := newVersion(rev, 0, 0, 0)
	if !tombstone {
		v = newVersion(rev, kv.create, kv.count, kv.lease)
		v.size = uint32(len(record))
	}
	b.SetRecord(rev, tombstone, bytes.Clone(record), appendEntry(nil, string(kv.key), v))
	return nil
}

// SetCompacted writes the revision of the last compaction.
func SetCompacted(b *store.Batch, revision int64) {
	b.SetMeta(compactedMeta, binary.BigEndian.AppendUint64(nil, uint64(revision)))
}

// Compacted returns the revision of the last compaction, and false if there was none.
func Compacted(s *store.Store) (int64, bool, error) {
	meta, ok, err := s.Meta(compactedMeta)
	switch {
	case err != nil || !ok:
		return 0, false, err
	case len(meta) != 8:
		return 0, false, fmt.Errorf("mvcc: the record of the compacted revision has %d bytes", len(meta))
	}
	revision := int64(binary.BigEndian.Uint64(meta))
	return revision, revision != never, nil
}
