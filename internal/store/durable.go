package store

import (
	"slices"
	"sync"
	"sync/atomic"
)

// durability tracks in memory which applied index is on disk.
type durability struct {
	committed atomic.Uint64 // the index of the last committed Applied

	mu      sync.Mutex
	durable uint64
	running []runningFlush
}

// runningFlush is a flush that the store has started.
type runningFlush struct {
	index uint64          // was committed before the flush began
	done  <-chan struct{} // closed when the flush has succeeded
}

// DurableIndex returns the index of an Applied that would survive a crash now. It follows Flush, StartFlush and the other
// flushes that the store starts, but not those that the engine starts by itself. So it may lag behind DurableApplied.
// It does not use the disk or the locks of the engine.
func (s *Store) DurableIndex() uint64 {
	d := &s.durability
	d.mu.Lock()
	defer d.mu.Unlock()
	d.collect()
	return d.durable
}

// loadDurable sets DurableIndex from the disk. It is called once, before the first Applied is committed.
func (s *Store) loadDurable() error {
	a, _, err := s.DurableApplied()
	s.durability.durable = a.Index
	return err
}

// started records a flush.
func (d *durability) started(f runningFlush) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.collect() // bounds the list if DurableIndex is never called
	d.running = append(d.running, f)
}

// collect advances durable by the flushes that have succeeded, and forgets them. d.mu must be held.
func (d *durability) collect() {
	d.running = slices.DeleteFunc(d.running, func(f runningFlush) bool {
		select {
		case <-f.done:
			d.durable = max(d.durable, f.index)
			return true
		default:
			return false
		}
	})
}
