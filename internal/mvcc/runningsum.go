package mvcc

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"slices"
	"sort"

	"etcd.alt/internal/store"
)

// runningSum is a CRC-32C of records in the order of their revisions, with some of its intermediate states. Two such
// marks stand for the records between them, so that another hash can include these records without reading them.
type runningSum struct {
	sum   uint32
	bytes int64     // the input of sum
	marks []sumMark // in the order of their revisions
	key   [18]byte  // scratch buffer of add
}

// sumMark is the state of a runningSum after all records of a revision.
type sumMark struct {
	revision, bytes int64
	sum             uint32
}

// markBytes is the least input between two marks. A compaction reads about as much at each end of its new records,
// and around each old record that it deletes.
const markBytes = 32 << 10

// add hashes a record under the key it has in upstream's files.
func (s *runningSum) add(r store.Revision, tombstone bool, value []byte) {
	key := binary.BigEndian.AppendUint64(s.key[:0], uint64(r.Main))
	key = append(key, '_')
	key = binary.BigEndian.AppendUint64(key, uint64(r.Sub))
	if tombstone {
		key = append(key, 't')
	}
	s.sum = crc32.Update(crc32.Update(s.sum, castagnoli, key), castagnoli, value)
	s.bytes += int64(len(key) + len(value))
}

// addChanges hashes changes, which are complete revisions.
func (s *runningSum) addChanges(changes []Change) {
	if len(changes) == 0 {
		return
	}
	for i := range changes {
		c := &changes[i]
		s.add(c.Revision, c.Tombstone, c.Record)
	}
	s.mark(changes[len(changes)-1].Revision.Main)
}

// addStretch has the same effect as add for each record of the stretch.
//
// CRCs are linear: crc(a‖b) = shift(crc(a), len(b)) xor crc(b). The two marks give crc(b) by the same rule.
func (s *runningSum) addStretch(known stretch) {
	bytes := known.to.bytes - known.from.bytes
	s.sum = shift(s.sum^known.from.sum, bytes) ^ known.to.sum
	s.bytes += bytes
}

// mark keeps the present state, unless the last mark is near. The sum must have the records up to revision, and no later one.
func (s *runningSum) mark(revision int64) {
	if n := len(s.marks); n == 0 || s.bytes-s.marks[n-1].bytes >= markBytes {
		s.marks = append(s.marks, sumMark{revision, s.bytes, s.sum})
	}
}

// between returns the longest stretch within the revisions after < main ≤ last, as a list that may be empty.
func (s *runningSum) between(after, last int64) []stretch {
	from, to := s.below(after), s.below(last+1)-1
	if from >= to {
		return nil
	}
	return []stretch{{s.marks[from], s.marks[to]}}
}

// forget drops the marks below a revision.
func (s *runningSum) forget(revision int64) {
	if len(s.marks) > 0 && s.marks[0].revision < revision {
		s.marks = slices.Delete(s.marks, 0, s.below(revision))
	}
}

// below returns the number of marks below a revision.
func (s *runningSum) below(revision int64) int {
	return sort.Search(len(s.marks), func(i int) bool { return s.marks[i].revision >= revision })
}

// stretch stands for the records with from.revision < main ≤ to.revision.
type stretch struct{ from, to sumMark }

// shift multiplies a checksum by x^(8·bytes), modulo the polynomial of CRC-32C.
func shift(sum uint32, bytes int64) uint32 {
	for rest := uint64(bytes); rest != 0; rest &= rest - 1 {
		sum = multiply(sum, shifts[bits.TrailingZeros64(rest)])
	}
	return sum
}

// shifts has x^(8·2^i) at index i.
var shifts = func() (powers [64]uint32) {
	powers[0] = 1 << (31 - 8)
	for i := 1; i < len(powers); i++ {
		powers[i] = multiply(powers[i-1], powers[i-1])
	}
	return powers
}()

// multiply multiplies two polynomials modulo that of CRC-32C. The highest bit is the coefficient of x^0.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = b>>1 ^ crc32.Castagnoli*(b&1)
	}
	return product
}
