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
	}
}

// newWatchdog starts a watchdog. The caller stops it.
func newWatchdog(stream guarded, longest time.Duration) *watchdog {
	now := time.Now()
	w := &watchdog{stream: stream, until: now.Add(longest)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.timer, w.mu.movedAt = time.AfterFunc(stalledListing, w.check), now
	return w
}

// check resets the stream, or sets the timer to the end of its remaining time.
func (w *watchdog) check() {
	drained := w.stream.SinceDrained()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.timer == nil {
		return
	}
	if left := min(stalledListing-min(drained, time.Since(w.mu.movedAt)), time.Until(w.until)); left > 0 {
		w.mu.timer.Reset(left)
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
