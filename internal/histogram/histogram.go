package histogram

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// maxBounds is the largest number of bounds of a Histogram.
const maxBounds = 34

// Histogram counts durations. Any number of goroutines may use it.
type Histogram struct {
	bounds []time.Duration
	lanes  []lane
}

// lane is one shard of the counts, padded to five cache lines of 64 bytes.
type lane struct {
	counts [maxBounds + 1]atomic.Uint64 // per bucket, not cumulative; the last is the overflow bucket
	sum    atomic.Uint64                // the bits of a float64, in nanoseconds
	_      [4]uint64
}

// Doubling returns n bounds, of which each is twice the one before.
func Doubling(first time.Duration, n int) []time.Duration {
	bounds := make([]time.Duration, n)
	for i := range bounds {
		bounds[i] = first << i
	}
	return bounds
}

// New returns a Histogram with the given upper bounds, in ascending order. lanes is
// the number of lanes, a power of two.
func New(lanes int, bounds []time.Duration) *Histogram {
	if lanes < 1 || lanes&(lanes-1) != 0 || len(bounds) < 1 || len(bounds) > maxBounds || !slices.IsSorted(bounds) {
		panic(fmt.Sprintf("histogram: %d lanes with the bounds %v", lanes, bounds))
	}
	return &Histogram{lanes: make([]lane, lanes), bounds: bounds}
}

// Observe counts one duration. The first argument selects the lane, modulo the number of lanes.
func (h *Histogram) Observe(on uint32, d time.Duration) { h.ObserveMany(on, d, 1) }

// ObserveMany counts n durations, d each.
func (h *Histogram) ObserveMany(on uint32, d time.Duration, n uint64) {
	l := &h.lanes[on&uint32(len(h.lanes)-1)]
	i := 0
	for i < len(h.bounds) && d > h.bounds[i] {
		i++
	}
	if i == len(h.bounds) {
		i = maxBounds
	}
	l.counts[i].Add(n)
	for added := float64(d) * float64(n); ; {
		old := l.sum.Load()
		if l.sum.CompareAndSwap(old, math.Float64bits(math.Float64frombits(old)+added)) {
			return
		}
	}
}

// Counts has the values of a Histogram.
type Counts struct {
	Bounds []time.Duration
	// Buckets has the number of durations up to each bound.
	Buckets []uint64
	Count   uint64
	// Sum is in nanoseconds. A Duration would overflow at 292 years, which concurrent requests can add up to.
	Sum float64
}

// Counts reads the histogram. Durations that are observed during the call may be missing.
func (h *Histogram) Counts() Counts {
	c := Counts{Bounds: h.bounds, Buckets: make([]uint64, len(h.bounds))}
	for i := range h.lanes {
		l := &h.lanes[i]
		c.Sum += math.Float64frombits(l.sum.Load())
		for j := range h.bounds {
			c.Buckets[j] += l.counts[j].Load()
		}
		c.Count += l.counts[maxBounds].Load()
	}
	for j := 1; j < len(c.Buckets); j++ {
		c.Buckets[j] += c.Buckets[j-1]
	}
	c.Count += c.Buckets[len(c.Buckets)-1]
	return c
}

// Add returns the sum of both counts, in the buckets of c. o must have all bounds
// of c.
func (c Counts) Add(o Counts) Counts {
	sum := Counts{Bounds: c.Bounds, Buckets: slices.Clone(c.Buckets), Count: c.Count + o.Count, Sum: c.Sum + o.Sum}
	for i, bound := range c.Bounds {
		j, _ := slices.BinarySearch(o.Bounds, bound)
		sum.Buckets[i] += o.Buckets[j]
	}
	return sum
}
