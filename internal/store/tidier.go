package store

import (
	"errors"
	"sync"
	"sync/atomic"

	"etcd.alt/internal/segment"
)

// tidier is the goroutine that calls Store.tidy when records were deleted.
type tidier struct {
	work    chan struct{}
	ended   chan struct{}
	once    sync.Once
	running sync.WaitGroup
	moving  chan struct{} // has an element while adoptAll runs
	due     atomic.Bool   // records were deleted since the last Reclaim
	failed  atomic.Bool   // a new segment could not be written since the last RetryReclaim
	counted atomic.Bool   // all records are counted; before that the garbage is not known

	moveWaits bool // the last run ended with errNoRoomForMove
}

var errStopped = errors.New("store: closed")

func (t *tidier) stopping() bool {
	select {
	case <-t.ended:
		return true
	default: // also taken if the goroutine was never started
		return false
	}
}

// start starts the goroutine, which runs until stop is called or the store dies.
func (t *tidier) start(s *Store) {
	t.work, t.ended = make(chan struct{}, 1), make(chan struct{})
	t.running.Go(func() {
		for {
			select {
			case <-t.work:
			case <-t.ended:
				return
			case <-s.death.signal:
				return
			}
			if !t.counted.Load() {
				continue
			}
			t.run(s)
		}
	})
}

// run calls Store.tidy once. If a new segment was not written, it logs that and leaves the work to RetryReclaim.
func (t *tidier) run(s *Store) {
	err := s.checkRewrite(s.tidy())
	waited := t.moveWaits
	t.moveWaits = errors.Is(err, errNoRoomForMove)
	if !errors.Is(err, segment.ErrNotReplaced) || s.alive() != nil {
		return
	}
	t.failed.Store(true)
	if !t.moveWaits {
		engineLogger{s}.Errorf("failed to free the space of deleted records: %v", err)
	} else if !waited { // on a nearly full disk, run is called every second
		engineLogger{s}.Errorf("the move of the records of format 2 waits for free disk space")
	}
}

// wake makes the goroutine look for garbage.
func (t *tidier) wake() {
	select {
	case t.work <- struct{}{}:
	default: // the goroutine was woken already, or does not exist
	}
}

// stop ends the goroutine and waits for it.
func (t *tidier) stop() {
	if t.ended != nil {
		t.once.Do(func() { close(t.ended) })
		t.running.Wait()
	}
}
