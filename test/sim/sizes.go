package sim

import "math/rand/v2"

// sizes has the sizes of values and files in a seed. Most seeds have small values, because they are fast. Large values
// reach the limits that count bytes: of messages, of the log in memory, of answers, and of write buffers.
type sizes struct {
	large bool
	// Segments are smaller than in production, so that they are completed and deleted within a seed.
	logSegment, valueSegment int64
	cache                    int64
}

// smallSizes returns the sizes for small values, with log segments of the given number of bytes.
func smallSizes(logSegment int64) sizes {
	return sizes{logSegment: logSegment, valueSegment: 4 << 10, cache: 1 << 10}
}

// largeEvery is the distance between seeds with large values. It is odd, so that these seeds also have users,
// archives and five members in turn.
const largeEvery = 25

// sizesOf returns the sizes of a seed. logSegment applies to seeds with small values.
func sizesOf(seed uint64, logSegment int64) sizes {
	if seed%largeEvery != largeEvery-1 {
		return smallSizes(logSegment)
	}
	return sizes{large: true, logSegment: 1 << 20, valueSegment: 2 << 20, cache: 256 << 10}
}

// padding returns random bytes for the end of a value. In a seed with large values, every fourth value
// gets 1.5 KiB to 1.5 MiB, with each doubling equally likely. All other values get none.
func (s sizes) padding(rng *rand.Rand) []byte {
	if !s.large || rng.IntN(4) != 0 {
		return nil
	}
	least := 1536 << rng.IntN(10)
	b := make([]byte, least+rng.IntN(least))
	_, _ = randomBytes(rng.Uint64()).Read(b) // never fails
	return b
}
