package access

import (
	"sync/atomic"
	"time"

	"etcd.alt/internal/rpc"
)

// clock derives the wall time of a call from the engine's monotonic clock, which is read for
// every call anyway. It follows changes of the wall clock within a second.
type clock struct{ set atomic.Pointer[reading] }

// reading has the values of both clocks at the same moment.
type reading struct {
	wall   time.Time // with its monotonic part, which simple tokens use
	engine time.Duration
}

// read returns the arrival time of a call, or the current time if call is nil. If other is non-nil, read returns
// other() instead.
func (c *clock) read(other func() time.Time, call *rpc.Call) time.Time {
	if other != nil {
		return other()
	}
	if call == nil {
		return time.Now()
	}
	came := call.StartTime()
	last := c.set.Load()
	if last == nil || came-last.engine > time.Second {
		last = &reading{time.Now(), call.Now()}
		c.set.Store(last)
	}
	return last.wall.Add(came - last.engine)
}
