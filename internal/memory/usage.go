package memory

import (
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/metrics"
)

const (
	// reservedBytes and 1/reservedShare of the usable memory are left for the code of the program, page tables and sockets.
	reservedBytes = 16 << 20
	reservedShare = 128
	// 1/cacheShare of the usable memory is left to the page cache.
	cacheShare = 8
	// garbageBytes and 1/garbageShare of the live heap are allowed as garbage, even if they take the share of the page cache.
	garbageBytes = 8 << 20
	garbageShare = 4
	// Above 1/exactShare of the usable memory, Spare does not rely on the live heap of an earlier collection.
	exactShare = 16
)

// Spare returns the bytes by which the live heap can grow before it takes the share of the page cache. If the system does not
// report its memory, it returns math.MaxInt64. It may wait for a garbage collection.
func Spare() int64 {
	usable := Usable()
	if usable > 0 && readUsage().objects > usable/exactShare {
		runtime.GC()
	}
	return readUsage().spare(usable)
}

// usage has the memory of the process, in bytes.
type usage struct {
	live     int64 // the objects that the last collection has left
	objects  int64 // the present objects, with the garbage
	overhead int64 // stacks and the runtime's own structures
	outside  int64 // not managed by the runtime; 0 if the system does not report it
}

// withGarbage returns the usage if all present objects are live. The heap may have grown since the last collection.
func (u usage) withGarbage() usage {
	u.live = u.objects
	return u
}

// ceiling returns the most of the usable bytes that the runtime can take.
func (u usage) ceiling(usable int64) int64 {
	return usable - usable/reservedShare - reservedBytes - u.outside
}

// free returns the bytes by which the live heap can grow at most.
func (u usage) free(usable int64) int64 { return u.ceiling(usable) - u.overhead - u.live }

// freeAtOnce is like free, but leaves the share of the present garbage.
func (u usage) freeAtOnce(usable int64) int64 { return u.free(usable) - u.live/garbageShare }

// room is like ceiling, but leaves a share to the page cache.
func (u usage) room(usable int64) int64 { return u.ceiling(usable) - usable/cacheShare }

// needed returns the bytes that the runtime needs, with the least garbage.
func (u usage) needed() int64 { return u.overhead + u.live + u.live/garbageShare + garbageBytes }

// limit returns the memory limit for the runtime.
func (u usage) limit(usable int64) int64 {
	if u.live+u.overhead > usable { // the process runs on swap, and each collection would read all of it
		return math.MaxInt64
	}
	return max(u.room(usable), min(u.needed(), u.ceiling(usable)), 0)
}

func (u usage) spare(usable int64) int64 {
	if usable == 0 {
		return math.MaxInt64
	}
	return max(u.room(usable)-u.needed(), 0) / (garbageShare + 1) * garbageShare
}

func readUsage() usage {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(s)
	bytes := func(i int) int64 { return int64(s[i].Value.Uint64()) }
	managed, heap := bytes(1)-bytes(2), bytes(3)+bytes(4)+bytes(5)
	return usage{live: bytes(0), objects: bytes(3), overhead: managed - heap, outside: max(anonymous()-managed, 0)}
}

// anonymous returns the resident bytes that no file backs, or 0 if the system does not report them.
func anonymous() int64 {
	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	var size, resident, shared int64
	if _, err := fmt.Sscan(string(text), &size, &resident, &shared); err != nil {
		return 0
	}
	return (resident - shared) * int64(os.Getpagesize())
}
