package server

import (
	"cmp"
	"math"
	"strings"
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

// cacheLimit returns the largest size of the cache in bytes. memory returns the bytes that the process may use, or 0.
func (c *Config) cacheLimit(memory func() int64) int64 {
	if c.CacheBytes != AutomaticCache {
		return c.CacheBytes
	}
	return cmp.Or(memory(), assumedMemory) / memoryPerCached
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

// From ampleMemory on, the storage engine gets a block cache of ampleBlockCache. Compactions may read entries from it.
const (
	ampleMemory     = 1 << 30
	ampleBlockCache = 32 << 20
)

// blockCacheBytes returns store.Options.CacheBytes for the bytes that the process may use, which are 0 if unknown.
func blockCacheBytes(memory int64) int64 {
	if cmp.Or(memory, assumedMemory) < ampleMemory {
		return 0 // the small default
	}
	return ampleBlockCache
}
