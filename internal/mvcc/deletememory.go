package mvcc

// Until its revision is in the store, each deleted key has a version, a Change, places in the queues of the garbage, a
// record and an entry. These take about 320 bytes and two copies of the name. The sizes below leave a margin: the long
// lists cannot use the gaps in the heap, and watchers copy the events.
const (
	deletedKeyBytes   = 450
	deletedKeyCopies  = 5
	deletedLeaseBytes = 250 // in addition, for a key with a lease
)

func deletedKeyMemory(nameBytes int) int64 {
	return deletedKeyBytes + deletedKeyCopies*int64(nameBytes)
}

// DeleteMemory returns about the memory in bytes that the delete of a range takes while it is applied. It walks
// the range, until the result exceeds most.
func (v *View) DeleteMemory(key, end []byte, most int64) (n int64) {
	v.eachLive(newSpan(key, end), v.Revision, func(f found) bool {
		n += deletedKeyMemory(len(f.key))
		if f.version.lease() != 0 {
			n += deletedLeaseBytes
		}
		return n <= most
	})
	return n
}

// MostDeleteMemory returns an upper bound of DeleteMemory for any range, without a walk.
func (v *View) MostDeleteMemory() int64 {
	return (deletedKeyBytes+deletedLeaseBytes)*int64(v.Keys()) + deletedKeyCopies*v.InUse
}

// RevokeMemory is like View.DeleteMemory, for the end of a lease with some keys of nameBytes each. It omits
// deletedLeaseBytes, because a revocation detaches all keys at once.
func RevokeMemory(keys, nameBytes int) int64 {
	return int64(keys) * deletedKeyMemory(nameBytes)
}

// TombstoneOverhead is about the bytes that a delete leaves in memory for each key until a compaction, beside a copy of the
// name. These are a version and places in the queues of the garbage.
const TombstoneOverhead = 112

// tombstoneMemory sums the bytes of the tombstones that are not swept.
type tombstoneMemory struct {
	total    int64
	revision int64 // of the newest tombstone
	newest   int64 // the bytes that were added in that revision
}

// add is called in the order of the revisions.
func (m *tombstoneMemory) add(key string, revision int64) {
	if revision != m.revision {
		m.revision, m.newest = revision, 0
	}
	bytes := TombstoneOverhead + int64(len(key))
	m.total, m.newest = m.total+bytes, m.newest+bytes
}

func (m *tombstoneMemory) remove(key string) { m.total -= TombstoneOverhead + int64(len(key)) }

// below returns the bytes of the tombstones below the current revision.
func (m *tombstoneMemory) below(current int64) int64 {
	if m.revision == current {
		return m.total - m.newest
	}
	return m.total
}
