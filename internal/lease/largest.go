package lease

import "slices"

// samples is the number of keys that Largest reads at most.
const samples = 64

// Size is an estimate of the keys of one lease.
type Size struct {
	ID        int64
	Keys      int // at most the true number, and below it by at most 1/32 of the keys of all leases
	NameBytes int // the median length
}

// Largest estimates the lease with the most keys from a sample. If no lease has keys, it returns the zero Size.
func (v *View) Largest() (largest Size) {
	stride := (v.keys.Len() + samples - 1) / samples
	var id int64
	lengths := make([]int, 0, samples) // of the sampled names of that lease, sorted
	for i := 0; i < v.keys.Len(); i += stride {
		h, _ := v.keys.LookupAt(i)
		if h.lease != id {
			id, lengths = h.lease, lengths[:0]
		}
		at, _ := slices.BinarySearch(lengths, len(h.key))
		lengths = slices.Insert(lengths, at, len(h.key))
		if last := len(lengths) - 1; last*stride >= largest.Keys {
			largest = Size{ID: id, Keys: last*stride + 1, NameBytes: lengths[last/2]}
		}
	}
	return largest
}
