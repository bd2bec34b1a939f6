package mvcc

import (
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

func TestCache_KeepsUsedValuesWithinItsBudget(t *testing.T) {
	const size = 100
	c := newCache(10 * (size + valueOverhead))
	hot := &version{main: 1}
	c.put(hot, make([]byte, size))
	for i := range 1000 {
		require.NotNil(t, c.get(hot), "round %d: a value in use was evicted", i)
		c.put(&version{main: int64(i)}, make([]byte, size))
		require.LessOrEqual(t, c.bytes(), c.budget.Load())
	}
	cold := &version{}
	c.put(cold, make([]byte, size))
	for range 12 {
		c.put(&version{}, make([]byte, size))
	}
	require.Nil(t, c.get(cold))
	c.put(cold, make([]byte, 11*size*2))
	require.Nil(t, c.get(cold), "larger than the whole budget")
}

func TestCache_VisitsFewValuesForANewOne(t *testing.T) {
	versions := make([]version, 1000)
	c := newCache(int64(len(versions)) * (1 + valueOverhead))
	for i := range versions {
		c.put(&versions[i], []byte{1})
		c.get(&versions[i])
	}
	newest := &version{}
	c.put(newest, []byte{1})
	require.NotNil(t, c.get(newest))
	require.Equal(t, c.budget.Load(), c.bytes())
	for i := mostSpared + 1; i < len(versions); i++ {
		require.True(t, versions[i].cached.Load().used.Load(), "value %d was visited", i)
	}
}

func TestCache_ConcurrentUse(t *testing.T) {
	c := newCache(64 << 10)
	versions := make([]*version, 2000)
	for i := range versions {
		versions[i] = &version{main: int64(i)}
	}
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			for i := range 20_000 {
				v := versions[(i*7+g*131)%len(versions)]
				if kv := c.get(v); kv != nil {
					if len(kv) != 100+int(v.main)%50 {
						t.Error("a value of another version")
						return
					}
					continue
				}
				c.put(v, make([]byte, 100+int(v.main)%50))
			}
		})
	}
	wg.Wait()
	require.LessOrEqual(t, c.bytes(), c.budget.Load())
}

func TestCache_FollowsTheSizeOfTheData(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ most, data, want int64 }{
		{most: 1024 * mib, data: 0, want: 64 * mib},
		{most: 1024 * mib, data: 3200 * mib, want: 100 * mib},
		{most: 80 * mib, data: 3200 * mib, want: 80 * mib},
		{most: 8 * mib, data: 0, want: 8 * mib},
	} {
		values := newCache(c.most)
		values.follow(c.data)
		require.Equal(t, c.most, values.budget.Load(), "a cache with a fixed size")
		values.scaled = true
		values.follow(c.data)
		require.Equal(t, c.want, values.budget.Load(), "%+v", c)
	}
}

// After a compaction the data may be much smaller. The apply loop must not evict the whole excess at once.
func TestCache_ShrinksInSteps(t *testing.T) {
	const size = 1000
	c, kv := newCache(2*leastScaled), make([]byte, size)
	c.scaled = true
	for c.bytes() < 2*leastScaled-size-valueOverhead {
		c.put(&version{}, kv)
	}
	c.follow(0)
	for before := c.bytes(); before > leastScaled; before = c.bytes() {
		c.put(&version{}, kv)
		require.Less(t, c.bytes(), before)
		require.LessOrEqual(t, before-c.bytes(), int64(mostShrink+size+valueOverhead))
	}
}

func TestScaleCache_LimitsTheValuesInMemory(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<30)
	require.NoError(t, err)
	u.ScaleCache()
	for i := range 70 {
		u.Put([]byte{byte(i)}, make([]byte, 1<<20), 0)
		u.End()
		commit(t, s, u)
	}
	require.InDelta(t, leastScaled-1<<20, u.keyspace.cache.bytes(), 1<<20)
}

// After a sweep, only the queue of the cache keeps a version in memory.
func TestCache_CountsTheMemoryOfSweptVersions(t *testing.T) {
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const budget = 32 << 20
	before, c := heap(), newCache(budget)
	for range 500_000 {
		c.put(newVersion(store.Revision{}, 1, 1, 0), make([]byte, 20))
	}
	require.InEpsilon(t, budget, heap()-before, 0.1)
	runtime.KeepAlive(c)
}
