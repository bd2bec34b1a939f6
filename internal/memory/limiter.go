package memory

import (
	"cmp"
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

const (
	// shortInterval applies while less than nearBytes are spare. A load can take that much in a longInterval.
	shortInterval = 100 * time.Millisecond
	longInterval  = 2 * time.Second
	nearBytes     = 1 << 30
	// usableInterval is how often the usable memory is read. The limit of a running container can change.
	usableInterval = 10 * time.Second
	warnInterval   = 10 * time.Minute
)

// Limiter adjusts the memory limit of Go's runtime, and reports whether data may grow. That limit belongs to the process, so only
// a program that owns its process may start a Limiter.
type Limiter struct {
	system system
	logger *zap.Logger
	stop   func()
	short  atomic.Int64 // the usable bytes while they are scarce, or 0
	free   atomic.Int64
	gate   gate

	usable       int64
	read, warned time.Time
}

// system is replaced by tests.
type system struct {
	usable   func() int64
	usage    func() usage
	setLimit func(bytes int64) (previous int64)
	collect  func()
}

// StartLimiter sets the limit, and starts a goroutine that adjusts it until Stop. If the variable GOMEMLIMIT is set, the
// Limiter leaves the limit alone, but does its other work. With the value off, it does nothing.
func StartLimiter(logger *zap.Logger) *Limiter {
	s := system{usable: Usable, usage: readUsage, setLimit: debug.SetMemoryLimit, collect: runtime.GC}
	if os.Getenv("GOMEMLIMIT") != "" {
		s.setLimit = func(int64) int64 { return 0 }
	}
	if os.Getenv("GOMEMLIMIT") == "off" {
		s.usable = func() int64 { return 0 }
	}
	return startLimiter(s, logger)
}

func startLimiter(s system, logger *zap.Logger) *Limiter {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	original := s.setLimit(-1)
	l := &Limiter{system: s, logger: logger, stop: func() {
		cancel()
		running.Wait()
		s.setLimit(original)
	}}
	l.free.Store(math.MaxInt64)
	timer := time.NewTimer(l.adjust())
	running.Go(func() {
		for {
			select {
			case <-timer.C:
				timer.Reset(l.adjust())
			case <-ctx.Done():
				return
			}
		}
	})
	return l
}

// Stop waits for the goroutine, and restores the original limit.
func (l *Limiter) Stop() { l.stop() }

// Short reports whether the live data leaves too little room for garbage, or Admit is about to refuse. If so, it also
// returns the usable memory in bytes. It may be called from any goroutine, and does not block.
func (l *Limiter) Short() (usable int64, short bool) {
	usable = l.short.Load()
	return usable, usable > 0
}

// Free returns the bytes by which the live heap can grow at once; they may be negative. They exclude the share of the garbage,
// because much of it is in small gaps between live objects. If the usable memory is unknown, Free
// returns math.MaxInt64. It may be called from any goroutine, and does not block.
func (l *Limiter) Free() int64 { return l.free.Load() }

// Fits reports whether the live heap can grow by some bytes, as Free does, but with a new measurement. A growth of up to garbageBytes
// always fits. Fits may be called from any goroutine. Before it returns false, it waits for a garbage collection.
func (l *Limiter) Fits(bytes int64) bool {
	usable := l.system.usable()
	if usable == 0 || bytes <= garbageBytes || bytes <= l.system.usage().withGarbage().freeAtOnce(usable) {
		return true
	}
	l.system.collect()
	return bytes <= l.system.usage().freeAtOnce(usable)
}

// adjust sets the limit, and returns the time until its next call.
func (l *Limiter) adjust() time.Duration {
	if time.Since(l.read) >= usableInterval {
		l.usable, l.read = cmp.Or(l.system.usable(), l.usable), time.Now()
	}
	if l.usable == 0 {
		return usableInterval
	}
	l.confirmShortage()
	u := l.system.usage()
	l.system.setLimit(u.limit(l.usable))
	l.free.Store(u.freeAtOnce(l.usable))
	if u.needed() > u.ceiling(l.usable) || l.gate.closing() {
		l.short.Store(l.usable)
	} else {
		l.short.Store(0)
	}
	spare := u.spare(l.usable)
	if spare == 0 {
		l.warn(u)
	}
	if reserved := l.adjustGate(u); spare-reserved < nearBytes {
		return shortInterval
	}
	return longInterval
}

func (l *Limiter) warn(u usage) {
	if time.Since(l.warned) < warnInterval {
		return
	}
	l.warned = time.Now()
	l.logger.Warn("almost out of memory: the kernel may kill this process (OOM)",
		zap.Int64("live-heap-bytes", u.live), zap.Int64("other-bytes", u.overhead+u.outside), zap.Int64("memory-limit-bytes", l.usable))
}
