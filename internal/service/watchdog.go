package service

import (
	"sync"
	"time"
)

// guarded is the part of rpc.Stream that a watchdog uses.
type guarded interface {
	Reset()
	SinceDrained() time.Duration
}

// watchdog resets a stream that has made no progress for stalledListing, or exceeds its total time limit. Progress is a
// call of moved, or bytes that the client takes: a slow client may need longer than stalledListing for one message.
type watchdog struct {
	stream guarded
	until  time.Time
	mu     struct {
		sync.Mutex
		timer   *time.Timer // nil after stop
		movedAt time.Time
		silent  time.Duration // the time without progress at the next check, unless there is progress before it
	}
}

// watchdogStep is the longest time between two checks. Only the planned time between checks counts as a stall, so a pause
// of the member counts for one step at most.
const watchdogStep = 5 * time.Second

// newWatchdog starts a watchdog. The caller stops it.
func newWatchdog(stream guarded, longest time.Duration) *watchdog {
	now := time.Now()
	w := &watchdog{stream: stream, until: now.Add(longest)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.timer, w.mu.movedAt, w.mu.silent = time.AfterFunc(watchdogStep, w.check), now, watchdogStep
	return w
}

// check resets the stream, or sets the timer for the next check.
func (w *watchdog) check() {
	drained := w.stream.SinceDrained()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.timer == nil {
		return
	}
	silent := min(w.mu.silent, drained, time.Since(w.mu.movedAt))
	if next := min(watchdogStep, stalledListing-silent, time.Until(w.until)); next > 0 {
		w.mu.silent = silent + next
		w.mu.timer.Reset(next)
	} else {
		w.stream.Reset()
	}
}

func (w *watchdog) moved() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.movedAt = time.Now()
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.timer.Stop()
	w.mu.timer = nil
}
