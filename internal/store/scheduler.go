package store

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// scheduler implements pebble.CompactionScheduler and pebble.CompactionGrantHandle. Like the engine's default, it allows
// as many compactions as the engine's limit. Unlike the default, it allows none before start. If pebble.Open fails, it frees
// its caches without waiting for compactions, and a running one panics.
//
// It needs no timer: the limit is at least 1, so a compaction waits only while another one runs, and Done then grants it.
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
		for {
			s.grant()
			select {
			case <-s.wake:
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
	for s.allowed() && s.schedule() {
		s.running.Add(1)
	}
}

// cancelledPick begins the message with which the engine panics in schedule.
const cancelledPick = "did not find manual compaction"

// schedule begins the next compaction, and reports whether there was one.
//
// If a manual compaction is cancelled while it waits, Pebble v2.1.7 keeps it as its next pick, and Schedule panics.
// Schedule has then dropped that pick, changed nothing else, and released its locks. So it can be called again.
func (s *scheduler) schedule() (begun bool) {
	defer func() {
		p := recover()
		if err, ok := p.(error); ok && strings.HasPrefix(err.Error(), cancelledPick) {
			begun = s.schedule()
		} else if p != nil {
			panic(p)
		}
	}()
	return s.db.Schedule(s)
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
