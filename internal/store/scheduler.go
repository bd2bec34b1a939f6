package store

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// grantInterval is the time between two checks for a compaction that may begin. The engine does not report each change of its limit.
const grantInterval = 100 * time.Millisecond

// scheduler implements pebble.CompactionScheduler and pebble.CompactionGrantHandle. Like the engine's default, it allows
// as many compactions as the engine's limit. Unlike the default, it allows none before start. If pebble.Open fails, it frees
// its caches without waiting for compactions, and a running one panics.
type scheduler struct {
	db       pebble.DBForCompaction
	started  atomic.Bool
	running  atomic.Int64 // compactions
	granting sync.Mutex   // held by grant; taken before the engine's lock

	wake, ended chan struct{}
	granter     sync.WaitGroup
}

func newScheduler() *scheduler {
	return &scheduler{wake: make(chan struct{}, 1), ended: make(chan struct{})}
}

// start allows compactions until Unregister. Further calls do nothing.
func (s *scheduler) start() {
	if s.started.Swap(true) {
		return
	}
	s.granter.Go(func() {
		ticker := time.NewTicker(grantInterval)
		defer ticker.Stop()
		for {
			s.grant()
			select {
			case <-s.wake:
			case <-ticker.C:
			case <-s.ended:
				return
			}
		}
	})
}

// allowed reports whether another compaction may begin.
func (s *scheduler) allowed() bool {
	select {
	case <-s.ended:
		return false
	default:
		return s.started.Load() && s.running.Load() < int64(s.db.GetAllowedWithoutPermission())
	}
}

// grant begins the compactions that wait, up to the limit.
func (s *scheduler) grant() {
	s.granting.Lock()
	defer s.granting.Unlock()
	for s.allowed() && s.db.Schedule(s) {
		s.running.Add(1)
	}
}

// Register implements pebble.CompactionScheduler.
func (s *scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

// Unregister implements pebble.CompactionScheduler. It waits for a running grant.
func (s *scheduler) Unregister() {
	s.granting.Lock()
	close(s.ended)
	s.granting.Unlock()
	s.granter.Wait()
}

// TrySchedule implements pebble.CompactionScheduler. The engine calls it under its lock.
func (s *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if !s.allowed() {
		return false, nil
	}
	s.running.Add(1)
	return true, s
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. The engine calls it under its lock.
func (s *scheduler) UpdateGetAllowedWithoutPermission() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Done implements pebble.CompactionGrantHandle.
func (s *scheduler) Done() {
	s.running.Add(-1)
	s.grant()
}

// Started implements pebble.CompactionGrantHandle.
func (*scheduler) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (*scheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (*scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
