package server

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

// While collections take much of a processor, the heap may double, and a very large one may grow by half. Otherwise a
// large heap grows by a third, and a small one by 64 MiB.
func TestPercentFor(t *testing.T) {
	for _, c := range []struct {
		live    uint64
		percent int
		share   float64
		want    int
	}{
		{live: 10 << 20, percent: 100, share: 0, want: 100},
		{live: 128 << 20, percent: 100, share: 0, want: 50},
		{live: 1 << 30, percent: 100, share: 0, want: leastPercent},
		{live: 1 << 30, percent: leastPercent, share: collectorShare, want: leastPercent},
		{live: 1 << 28, percent: leastPercent, share: 2 * collectorShare, want: 2 * leastPercent},
		{live: 1 << 28, percent: 2 * leastPercent, share: 1, want: mostPercent},
		{live: 1 << 28, percent: mostPercent, share: collectorShare / 2, want: mostPercent / 2},
		{live: 640 << 20, percent: mostPercent, share: 1, want: 80},
		{live: 4 << 30, percent: mostPercent, share: 1, want: largePercent},
		{live: 0, percent: loadingPercent, share: 0, want: mostPercent},
	} {
		require.Equal(t, c.want, percentFor(c.live, c.percent, c.share), "%+v", c)
	}
}

// A lower GOGC waits until the heap is small enough. Otherwise requests would have to end a collection at once.
func TestCollector_LowersGOGCAfterACollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(mostPercent))
	c := &collector{percent: mostPercent}
	c.adapt(heapUse{live: 1 << 30, used: 1<<30 + 1<<29}, 0)
	require.Equal(t, mostPercent, c.percent)
	c.adapt(heapUse{live: 1 << 30, used: 1<<30 + 1<<26}, 0)
	require.Equal(t, leastPercent, c.percent)
	c.adapt(heapUse{live: 1 << 30, used: 1<<30 + 1<<29}, 1)
	require.Equal(t, largePercent, c.percent, "a higher one needs no room")
	c.set(loadingPercent)
	c.adapt(heapUse{live: 1 << 30, used: 4 << 30}, 0)
	require.Equal(t, leastPercent, c.percent, "after the index is read, nothing waits")
}
