package server

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"etcd.alt/internal/processors"
)

// Limits for the growth of the heap between two garbage collections. By default Go lets the heap double, so a member
// with a million keys would hold as much garbage as live data. Less growth is therefore allowed as long as
// collections are rare.
const (
	// smallestGarbage is the growth in bytes that is allowed even if leastPercent allows less. mostPercent still
	// applies, so a live heap below this size may only double.
	smallestGarbage = 64 << 20
	mostPercent     = 100
	leastPercent    = 35
	// largestGarbage is the growth in bytes that frequent collections may bring about, unless largePercent allows more.
	// The garbage of the last collection of a busy period leaves holes between live objects, which stay resident.
	largestGarbage = 512 << 20
	largePercent   = 50
	// loadingPercent applies until the member has started. Startup reads the index, almost none of which becomes
	// garbage.
	loadingPercent = 400

	collectorInterval = 2 * time.Second
	// collectorShare is the part of a processor that collections may take before more garbage is
	// allowed. One collection of a million keys takes about a third of a second.
	collectorShare = 0.05
	// collectorCalm is the number of intervals without a collection after which memory from a busy
	// period is returned to the system. Otherwise Go's runtime would keep it.
	collectorCalm = 5
)

// collector sets the frequency of garbage collections. It is for a process that runs only a
// member. If the variable GOGC is set, it changes nothing.
type collector struct {
	off     bool
	percent int
	calm    int  // intervals without a collection
	raised  bool // collections exceeded collectorShare since memory was last released
}

// startCollector returns a collector, and sets GOGC to loadingPercent for reading the index.
func startCollector() *collector {
	c := &collector{off: os.Getenv("GOGC") != ""}
	c.set(loadingPercent)
	return c
}

// follow adjusts GOGC to the live heap and to the CPU time of collections, until ctx ends.
func (c *collector) follow(ctx context.Context) {
	if c.off {
		return
	}
	t := time.NewTicker(collectorInterval)
	defer t.Stop()
	before := readHeap()
	for {
		h := readHeap()
		c.adapt(h, (h.spent-before.spent)/collectorInterval.Seconds())
		before = readHeap() // adapt may have collected
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// heapUse has figures of the Go heap.
type heapUse struct {
	live  uint64  // bytes that the last collection left
	used  uint64  // bytes now, with the garbage
	spent float64 // CPU seconds of all collections so far
}

func readHeap() heapUse {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/cpu/classes/gc/total:cpu-seconds"}}
	metrics.Read(s)
	if s[0].Value.Kind() != metrics.KindUint64 || s[1].Value.Kind() != metrics.KindUint64 || s[2].Value.Kind() != metrics.KindFloat64 {
		return heapUse{}
	}
	return heapUse{s[0].Value.Uint64(), s[1].Value.Uint64(), s[2].Value.Float64()}
}

// adapt sets GOGC from h and from share, the fraction of a processor that collections took in the last interval.
// After a busy period, it releases memory to the system once collectorCalm intervals have passed without a
// collection.
func (c *collector) adapt(h heapUse, share float64) {
	if percent := percentFor(h.live, c.percent, share); percent > c.percent || c.percent == loadingPercent || h.room(percent) {
		c.set(percent)
	}
	if share > 0 {
		c.calm, c.raised = 0, c.raised || share > collectorShare
		return
	}
	if c.calm++; c.calm == collectorCalm && c.raised {
		c.raised = false
		processors.ReleaseMemory()
	}
}

// room reports whether the heap has at most half of the garbage that percent allows. With more, a lower GOGC could
// force a collection that must finish at once. All requests that allocate would then have to assist it, for a tenth
// of a second with a million keys.
func (h heapUse) room(percent int) bool { return h.used <= h.live+h.live/200*uint64(percent) }

// percentFor returns the next GOGC for a live heap of this size. percent is the present GOGC, and share the fraction
// of a processor that collections take.
func percentFor(live uint64, percent int, share float64) int {
	least := min(max(smallestGarbage*100/max(live, 1), leastPercent), mostPercent)
	most := min(max(largestGarbage*100/max(live, 1), largePercent), mostPercent)
	return int(min(max(float64(least), float64(percent)*share/collectorShare), float64(most)))
}

// set changes GOGC. That stops all goroutines for a moment, so small changes are skipped.
func (c *collector) set(percent int) {
	if d := percent - c.percent; c.off || (-5 < d && d < 5) {
		return
	}
	c.percent = percent
	debug.SetGCPercent(percent)
}
