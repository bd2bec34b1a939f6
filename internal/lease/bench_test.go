package lease

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// BenchmarkMove moves keys between 10,000 leases with 100,000 keys. Each batch is published, so it copies paths of the tree.
func BenchmarkMove(b *testing.B) {
	const leases, keys = 10_000, 100_000
	for _, batch := range []int{1, 16, 256} {
		b.Run(fmt.Sprint("batch=", batch), func(b *testing.B) {
			rng, s := rand.New(rand.NewPCG(1, 2)), newState()
			for id := range int64(leases) {
				s.leases.Set(id+1, Lease{ID: id + 1, TTL: 60})
			}
			names, on := make([]string, keys), make([]int64, keys)
			move := func(i int) {
				to := rng.Int64N(leases) + 1
				s.Move(names[i], on[i], to)
				on[i] = to
			}
			for i := range names {
				names[i] = fmt.Sprintf("/registry/events/default/%08d", i)
				move(i)
			}
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				if n%batch == 0 {
					s.Publish()
				}
				move(rng.IntN(keys))
			}
		})
	}
}
