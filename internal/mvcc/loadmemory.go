package mvcc

import (
	"context"
	"fmt"

	"etcd.alt/internal/store"
)

// Sizes in a loaded index, in bytes and without names.
const (
	firstBytes    = 76  // the oldest version of a key, and its slot in a leaf
	laterBytes    = 68  // another version, and its place in the queue of the garbage
	leaseBytes    = 16  // in addition, for a version with a lease
	attachedBytes = 112 // a key in a Move, and in the tree of its lease
)

// nameMemory returns the bytes of a name in the index, with its share of free slots and inner nodes. A node has only
// few long names, so that share grows with the name.
func nameMemory(name int64) int64 { return name*4/3 + name*min(2*name, fatNode*2/3)/fatNode }

// LoadMemory returns about the most bytes that a load without spare memory keeps. That includes the copies of leased keys that the
// caller makes from the Moves. LoadMemory reads all entries of the store, but keeps none.
func LoadMemory(s *store.Store) (int64, error) {
	compacted, _, err := Compacted(s)
	if err != nil {
		return 0, fmt.Errorf("mvcc: read the compacted revision: %w", err)
	}
	e := loadEstimate{compacted: compacted}
	err = eachEntry(context.Background(), s, store.Revision{}, store.Revision{}, e.add)
	return e.index + min(e.allKeys, e.leasedVersions), err
}

// loadEstimate sums bytes for LoadMemory.
type loadEstimate struct {
	compacted int64
	index     int64
	// An entry does not show whether it is the newest one of its key. So the attached keys have two upper bounds.
	allKeys, leasedVersions int64
}

func (e *loadEstimate) add(rev store.Revision, entry []byte, tombstone bool) error {
	if tombstone {
		e.index += TombstoneOverhead + int64(len(entry))
		return nil
	}
	fields, key, err := parseEntry(entry)
	name := int64(len(key))
	if fields.count == 1 || rev.Main <= e.compacted { // any other version has an older one in the store
		e.index += firstBytes + nameMemory(name)
		e.allKeys += attachedBytes + name
	} else {
		e.index += laterBytes
	}
	if fields.lease != 0 {
		e.index += leaseBytes
		e.leasedVersions += attachedBytes + name
	}
	return err
}
