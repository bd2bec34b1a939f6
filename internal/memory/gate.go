package memory

import (
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

const (
	// During a shortage, the data may still grow by 1/allowanceShare of the usable memory.
	allowanceShare = 128
	// In addition, tombstones may grow by 1/tombstoneShare.
	tombstoneShare = 32
	// A start, a flush and deletes take memory beside the garbage: half of the live heap above baseBytes, up to recoveryBytes.
	baseBytes     = 32 << 20
	recoveryBytes = 64 << 20
	// Forced collections are at least collectInterval apart, and take at most 1/collectShare of the time.
	collectInterval = time.Second
	collectShare    = 20
)

// Reserve is memory that must stay free for work that cannot be refused.
type Reserve struct {
	Bytes   int64
	Purpose string // for messages, such as "the end of lease 1f"
}

// gate stops the growth of data before the kernel kills the process. Otherwise the data would not fit at the next start either.
//
// Large answers cause shortages too, and these end by themselves. So the gate closes only after an allowance is used up.
type gate struct {
	reserve   atomic.Pointer[func() Reserve]
	shortage  atomic.Pointer[shortage] // nil if there is none
	requested atomic.Int64             // the requested bytes since the shortage began
	// tombstones has the least argument of AdmitDelete since then, or nil.
	tombstones atomic.Pointer[int64]

	// These fields belong to the goroutine of the Limiter.
	logged    bool
	collectAt time.Time
}

// shortage is a measurement with too little free memory, in bytes.
type shortage struct {
	free, wanted, allowance int64
	tombstoneAllowance      int64
	reserve                 Reserve // a part of wanted
}

func (s *shortage) String() string {
	text := fmt.Sprintf("memory low: %d bytes are free; puts are refused below %d", max(s.free, 0), s.wanted)
	if s.reserve.Bytes > 0 {
		text += fmt.Sprintf(", including %d for %s", s.reserve.Bytes, s.reserve.Purpose)
	}
	return text + "; deletes free memory only with a compaction"
}

// margin returns the bytes that must be free beside a live heap.
func margin(live int64) int64 {
	return live/garbageShare + min(max(live-baseBytes, 0)/2, recoveryBytes)
}

// closing reports whether half of the allowance is used up.
func (g *gate) closing() bool {
	s := g.shortage.Load()
	return s != nil && g.requested.Load() >= s.allowance/2
}

// SetReserve sets a function that the Limiter calls at each measurement, on its own goroutine, until Stop.
func (l *Limiter) SetReserve(reserve func() Reserve) { l.gate.reserve.Store(&reserve) }

// Admit reports whether the data in memory may grow by some bytes. It may be called from any goroutine, and does not block.
func (l *Limiter) Admit(bytes int64) bool {
	s := l.gate.shortage.Load()
	return s == nil || l.gate.requested.Add(bytes)-bytes < s.allowance
}

// AdmitDelete reports whether keys may be deleted, if earlier deletes hold some bytes until a compaction. With 0 bytes it always
// returns true. It may be called from any goroutine, and does not block.
func (l *Limiter) AdmitDelete(tombstones int64) bool {
	g := &l.gate
	s := g.shortage.Load()
	if s == nil {
		return true
	}
	least := g.tombstones.Load()
	if least == nil || tombstones < *least {
		g.tombstones.CompareAndSwap(least, new(tombstones))
		return true
	}
	// Deletes use up the allowance of puts in proportion, so that the shortage is reported.
	// Gradual growth also confirms it before a refusal.
	grown := tombstones - *least
	if used := grown * tombstoneShare / allowanceShare; used > g.requested.Load() {
		g.requested.Store(used)
	}
	return grown < s.tombstoneAllowance
}

// Trouble returns the reason for which Admit refuses, or "". It may be called from any goroutine, and does not block.
func (l *Limiter) Trouble() string {
	if s := l.gate.shortage.Load(); s != nil && l.gate.requested.Load() >= s.allowance {
		return s.String()
	}
	return ""
}

// confirmShortage may force a collection if the gate is closed or about to close. The live heap is known only from the
// last collection, and a process without writes has one every two minutes.
func (l *Limiter) confirmShortage() {
	g, began := &l.gate, time.Now()
	if !g.closing() || began.Before(g.collectAt) {
		return
	}
	l.system.collect()
	g.collectAt = began.Add(max(collectInterval, collectShare*time.Since(began)))
}

// adjustGate begins or ends a shortage. It returns the reserved bytes.
func (l *Limiter) adjustGate(u usage) (reserved int64) {
	g, s := &l.gate, shortage{free: u.free(l.usable), allowance: l.usable / allowanceShare, tombstoneAllowance: l.usable / tombstoneShare}
	if reserve := g.reserve.Load(); reserve != nil {
		s.reserve = (*reserve)()
	}
	if s.wanted = margin(u.live) + s.reserve.Bytes; s.free < s.wanted {
		g.shortage.Store(&s)
	} else {
		g.shortage.Store(nil)
		g.requested.Store(0)
		g.tombstones.Store(nil)
	}
	trouble := l.Trouble()
	if trouble != "" && !g.logged {
		l.logger.Warn("memory low: refusing writes until memory is freed", zap.String("reason", trouble), zap.Int64("memory-limit-bytes", l.usable))
	} else if trouble == "" && g.logged {
		l.logger.Info("memory is free again: accepting writes", zap.Int64("free-bytes", s.free))
	}
	g.logged = trouble != ""
	return s.reserve.Bytes
}
