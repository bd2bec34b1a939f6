package mvcc

import (
	"sync"
	"sync/atomic"
)

// value is a cached record: the encoded KeyValue of one version. kv is never changed, because
// replies share it.
type value struct {
	kv   []byte
	used atomic.Bool // read since the last round of the clock
}

// valueOverhead is the memory of a cached value in addition to its bytes: the value, its place in the queue, and the version.
// The version counts because the queue keeps it in memory after a sweep.
const valueOverhead = 96

// cache limits the bytes of the values that are attached to versions. A hit is one atomic load.
// Only misses, filling and evicting take the lock. Values are evicted by a clock algorithm: a value
// that was used stays for a second round.
type cache struct {
	most   int64        // the upper limit of budget
	scaled bool         // budget follows the size of the data; only the writer uses it
	budget atomic.Int64 // bytes
	mu     struct {
		sync.Mutex
		queue  []*version // a ring: count versions from head on
		head   int
		count  int
		bytes  int64
		misses uint // calls of wants that found the cache full
	}
}

func newCache(budget int64) *cache {
	c := &cache{most: budget}
	c.budget.Store(budget)
	return c
}

// A scaled cache has one byte for each dataPerCached bytes of records, and at least leastScaled bytes, but never
// more than cache.most. A larger cache would gain little, because a miss usually costs one read from the page
// cache of the kernel.
const (
	dataPerCached = 32
	leastScaled   = 64 << 20
)

// follow adapts the budget of a scaled cache to inUse bytes of records. If the budget shrinks, later calls of
// admit evict the excess.
func (c *cache) follow(inUse int64) {
	if c.scaled {
		c.budget.Store(min(max(inUse/dataPerCached, leastScaled), c.most))
	}
}

// get returns the cached value of v, or nil.
func (c *cache) get(v *version) []byte {
	x := v.cached.Load()
	if x == nil {
		return nil
	}
	if !x.used.Load() {
		x.used.Store(true)
	}
	return x.kv
}

// admitEvery sets the admission rate of a full cache: one value in admitEvery misses. So a value
// that is read often enters soon, and most values that are read once cause no garbage and no
// eviction.
const admitEvery = 7

// wants reports whether the value of v should be cached after a miss.
func (c *cache) wants(v *version) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.bytes+int64(v.size)+valueOverhead <= c.budget.Load() {
		return true
	}
	c.mu.misses++
	return c.mu.misses%admitEvery == 0
}

// put caches kv, which was read from the store, as the value of v. The cache takes ownership of kv.
func (c *cache) put(v *version, kv []byte) {
	if int64(len(kv))+valueOverhead > c.budget.Load() {
		return
	}
	if v.cached.CompareAndSwap(nil, &value{kv: kv}) {
		c.admit(v)
	}
}

// mostShrink is the number of bytes by which one call of admit reduces a cache that exceeds its budget.
const mostShrink = 64 << 10

// mostSpared is how many used values one call of admit keeps for another round. After a list of all keys, every value is used, and
// one put would walk the whole cache.
const mostSpared = 64

// admit counts the cached value of v, and evicts others if the budget is exceeded. It is called
// once for each time that the value is set.
func (c *cache) admit(v *version) {
	x := v.cached.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	// A cache above its budget shrinks by mostShrink for each new value, which spreads the evictions over many puts.
	limit := max(c.budget.Load(), c.mu.bytes-mostShrink)
	c.mu.bytes += int64(len(x.kv)) + valueOverhead
	c.push(v)
	for spared := 0; c.mu.bytes > limit; {
		old := c.pop()
		y := old.cached.Load()
		if spared < mostSpared && y.used.Swap(false) {
			spared++
			c.push(old)
			continue
		}
		old.cached.Store(nil)
		c.mu.bytes -= int64(len(y.kv)) + valueOverhead
	}
}

// push and pop change the queue. The caller holds the lock.
func (c *cache) push(v *version) {
	m := &c.mu
	if m.count == len(m.queue) {
		grown := make([]*version, max(64, 2*len(m.queue)))
		n := copy(grown, m.queue[m.head:])
		copy(grown[n:], m.queue[:m.head])
		m.queue, m.head = grown, 0
	}
	m.queue[(m.head+m.count)%len(m.queue)] = v
	m.count++
}

func (c *cache) pop() *version {
	m := &c.mu
	v := m.queue[m.head]
	m.queue[m.head] = nil
	m.head = (m.head + 1) % len(m.queue)
	m.count--
	return v
}

// bytes returns the memory of the cache, including its overhead.
func (c *cache) bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.bytes
}
