package main

import (
	"fmt"
	"os"
	"runtime/debug"
)

// clientGarbage is the growth of this process's heap between two garbage collections, in percent. With Go's default
// of 100, a thousand streams caused garbage collection for a quarter of the time. The collector ran on the two
// cores that the servers also use, and dominated the p99.
const clientGarbage = 1600

// collectSeldom sets clientGarbage, unless the variable GOGC is set. After large replies, that growth may exceed the
// memory of the machine. So the heap is also limited to half of that memory, unless GOMEMLIMIT is set.
func collectSeldom() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(clientGarbage)
	info, _ := os.ReadFile("/proc/meminfo") // without it, there is no limit
	var kilobytes int64
	if _, err := fmt.Sscanf(string(info), "MemTotal: %d kB", &kilobytes); err == nil && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(kilobytes << 10 / 2)
	}
}
