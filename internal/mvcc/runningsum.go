package mvcc

import (
	"hash/crc32"
	"slices"
	"sort"
)

// runningSum hashes the records while they are written. The hash of a compaction includes every record since the
// compaction before, and most of these are about to be deleted. With the running sum, they need not be read.
type runningSum struct {
	digest digest    // of all records since Load
	bytes  int64     // the input of digest
	marks  []sumMark // in the order of their revisions
}

// sumMark is the state of a runningSum after all records of a revision.
type sumMark struct {
	revision, bytes int64
	sum             uint32
}

// markBytes is the least input between two marks. A compaction reads about as much at each end of its revisions.
const markBytes = 256 << 10

// add hashes changes, which are complete revisions.
func (s *runningSum) add(changes []Change) {
	if len(changes) == 0 {
		return
	}
	for i := range changes {
		c := &changes[i]
		s.bytes += int64(s.digest.add(c.Revision, c.Tombstone, c.Record))
	}
	if n := len(s.marks); n == 0 || s.bytes-s.marks[n-1].bytes >= markBytes {
		s.marks = append(s.marks, sumMark{changes[len(changes)-1].Revision.Main, s.bytes, s.digest.sum})
	}
}

// between returns the longest stretch within the revisions after < main ≤ last, or nil if there is none.
func (s *runningSum) between(after, last int64) *stretch {
	from, to := s.below(after), s.below(last+1)-1
	if from >= to {
		return nil
	}
	return &stretch{s.marks[from], s.marks[to]}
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

// extend returns the checksum of the input of sum, followed by the records of the stretch.
//
// CRCs are linear: crc(a‖b) = shift(crc(a), len(b)) xor crc(b). The two marks give crc(b) by the same rule.
func (s *stretch) extend(sum uint32) uint32 {
	return shift(sum^s.from.sum, s.to.bytes-s.from.bytes) ^ s.to.sum
}

// shift multiplies a checksum by x^(8·bytes), modulo the polynomial of CRC-32C.
func shift(sum uint32, bytes int64) uint32 {
	for power := uint32(1 << (31 - 8)); bytes > 0; bytes >>= 1 {
		if bytes&1 != 0 {
			sum = multiply(sum, power)
		}
		power = multiply(power, power)
	}
	return sum
}

// multiply multiplies two polynomials modulo that of CRC-32C. The highest bit is the coefficient of x^0.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = b>>1 ^ crc32.Castagnoli*(b&1)
	}
	return product
}
