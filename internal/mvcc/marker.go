package mvcc

import (
	"encoding/binary"
	"fmt"

	"etcd.alt/internal/store"
)

// Upstream's restore with --bump-revision writes an empty record at the new revision, the marker. Upstream takes
// it for a version of the key "": no read returns it, no compaction removes it, and every hash includes it.
// A store that was restored in the same way, or made from such a database, keeps the marker's revision. So its hashes are the same.

// markerMeta is the name of the store's record of that revision, which has 8 bytes, big-endian.
const markerMeta = "marker"

// SetMarker writes the revision of the marker. It must not be above the compacted revision.
func SetMarker(b *store.Batch, revision int64) {
	b.SetMeta(markerMeta, binary.BigEndian.AppendUint64(nil, uint64(revision)))
}

// Marker returns the revision of the marker, or 0 if there is none.
func Marker(s *store.Store) (int64, error) {
	meta, ok, err := s.Meta(markerMeta)
	switch {
	case err != nil || !ok:
		return 0, err
	case len(meta) != 8:
		return 0, fmt.Errorf("mvcc: the record of the marker has %d bytes", len(meta))
	}
	return int64(binary.BigEndian.Uint64(meta)), nil
}
