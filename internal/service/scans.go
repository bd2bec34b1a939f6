package service

import (
	"context"
	"runtime"
)

// shortScan is the number of keys or leases that a call may list without a slot of scans.
const shortScan = 2048

// scans limits the long reads that calls with a goroutine of their own make at once. Without it, a burst of such calls
// would take all processors, and build all its lists at the same time. The channel has one element for each running read.
type scans chan struct{}

func newScans() scans { return make(scans, max(1, runtime.GOMAXPROCS(0)/2)) }

// mostShortReads limits the short reads of such calls that may wait for the disk. If the disk hangs, each keeps a thread,
// and Go ends a process with 10,000 threads.
const mostShortReads = 16

// enter blocks until a read may begin, or until ctx ends. Unless it fails, the caller must call leave.
func (l scans) enter(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l scans) leave() { <-l }
