package store

import (
	"sync"
	"sync/atomic"
)

// stallGauge tracks how close the engine is to stalling writes.
type stallGauge struct {
	stalled   atomic.Bool    // a write is waiting for a flush
	tight     atomic.Bool    // the last sample found that writes may stall soon
	unsampled atomic.Int64   // bytes committed since the last sample began
	running   atomic.Int32   // samples that have not ended
	samplers  sync.WaitGroup // the goroutines of sample and flushAgain
	measuring sync.Mutex     // keeps an older sample from overwriting a newer one
}

// near reports whether writes may stall soon. While a sample runs, that is unknown, and near returns true.
func (g *stallGauge) near() bool { return g.running.Load() > 0 || g.tight.Load() }

// MayStall reports whether a Commit of up to a quarter of a memtable may block. If so, the Commit should run on a
// goroutine that no other goroutine waits for. MayStall is cheap enough for every batch.
func (s *Store) MayStall() bool {
	g := &s.stall
	if g.tight.Load() && g.running.Load() == 0 && g.unsampled.Load() >= s.sampleBytes() {
		s.sample()
	}
	return g.stalled.Load() || g.near() || s.manyPending()
}

// manyPending reports whether the records that are only in memory have reached half of their limit.
func (s *Store) manyPending() bool {
	return s.records.Pending() > int64(memTableStop/2*s.opts.MemTableBytes)
}

// limitCPU calls Options.LimitCPU, unless writes need the background work soon.
func (s *Store) limitCPU() {
	if s.opts.LimitCPU != nil && !s.stall.stalled.Load() && !s.stall.tight.Load() && !s.manyPending() && !s.littleSpace() {
		s.opts.LimitCPU()
	}
}

// flushAgain starts another flush if so many records were committed during the last one that MayStall holds. Otherwise it
// would hold until the next commit. The engine calls flushAgain with its locks held, so that needs a goroutine.
func (s *Store) flushAgain() {
	if !s.manyPending() || !s.dirty.Load() || s.enter() != nil {
		return
	}
	s.stall.samplers.Go(func() {
		defer s.users.leave()
		_ = s.flushIfDue() // after an error the store is dead
	})
}

// sampleBytes returns the bytes of commits between two samples. A sample costs about ten microseconds.
func (s *Store) sampleBytes() int64 { return int64(s.opts.MemTableBytes / 16) }

// outdateSample is called when a flush or a compaction has ended, which may have made room. It makes a sample due.
func (s *Store) outdateSample() { s.stall.unsampled.Store(s.sampleBytes()) }

// sample runs measure on a goroutine that closeFiles waits for. The engine returns no metrics while it syncs its
// manifest, and the raft loop must not wait for that sync. So sample waits only as long as Options.SampleTimeout allows.
func (s *Store) sample() {
	if s.enter() != nil {
		return
	}
	g := &s.stall
	g.unsampled.Store(0)
	g.running.Add(1)
	ended := make(chan struct{})
	g.samplers.Go(func() {
		s.measure()
		g.running.Add(-1)
		s.users.leave()
		close(ended)
	})
	select {
	case <-ended:
	case <-s.opts.SampleTimeout():
	case <-s.death.signal:
	}
}

// measure sets tight from the metrics of the engine.
func (s *Store) measure() {
	s.stall.measuring.Lock()
	defer s.stall.measuring.Unlock()
	m := s.db.Metrics()
	// The engine stalls when, at a rotation, the memtables reach the limit together. Until the
	// next sample it may rotate once, and more often in a new store with small memtables. The
	// growth is at most two full ones.
	room := int64(memTableStop*s.opts.MemTableBytes) - int64(m.MemTable.Size)
	s.stall.tight.Store(room < 2*int64(s.opts.MemTableBytes) || m.Levels[0].Sublevels >= l0Stop-1)
}
