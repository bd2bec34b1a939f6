package server

import (
	"math"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// AutomaticCache is the value of Config.CacheBytes that makes the cache scale with the size of the data, up to a
// sixteenth of the memory of the container or machine.
const AutomaticCache = math.MinInt64

const (
	// An automatic cache gets at most 1/memoryPerCached of the memory of the container or machine.
	memoryPerCached = 16
	// assumedMemory applies if the system does not report its memory.
	assumedMemory = 1 << 30
)

// cacheLimit returns the largest size of the cache in bytes. memory returns the bytes that the process may use.
func (c *Config) cacheLimit(memory func() int64) int64 {
	if c.CacheBytes != AutomaticCache {
		return c.CacheBytes
	}
	return memory() / memoryPerCached
}

// usableMemory returns the bytes that the process may use: the limit of its control group, or the memory of the
// machine if that is less.
func usableMemory() int64 { return leastMemory(memlimit.FromCgroup, memlimit.FromSystem) }

// leastMemory returns the lowest limit of the sources that have one, or assumedMemory.
func leastMemory(sources ...memlimit.Provider) int64 {
	least := uint64(math.MaxInt64)
	for _, source := range sources {
		if limit, err := source(); err == nil {
			least = min(least, limit)
		}
	}
	if least == math.MaxInt64 {
		return assumedMemory
	}
	return int64(least)
}

// cacheSize is the value of --cache-bytes: a size, or the word auto.
type cacheSize int64

func (v *cacheSize) Set(s string) error {
	if strings.EqualFold(strings.TrimSpace(s), "auto") {
		*v = AutomaticCache
		return nil
	}
	return (*size)(v).Set(s)
}

func (v *cacheSize) String() string {
	if *v == AutomaticCache {
		return "auto"
	}
	return (*size)(v).String()
}
