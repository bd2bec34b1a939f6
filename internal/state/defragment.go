package state

import (
	"context"
	"errors"
	"sync"

	"etcd.alt/internal/store"
)

// defragmenter runs one defragmentation at a time, on a goroutine that ends when no
// caller waits.
type defragmenter struct {
	mu struct {
		sync.Mutex
		running bool
		closed  bool
		waiting []func(error) // for the next run
		stop    context.CancelFunc
	}
	runs sync.WaitGroup
}

// Defragment starts rewriting the files of the store, which frees the space of deleted records. It
// does not wait: done is called on another goroutine when the rewrite has ended. Reads and writes
// go on meanwhile. All calls made during a run are served together by the next run. If the state is
// closed, done is called immediately.
func (s *State) Defragment(done func(error)) {
	d := &s.defragmenter
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		done(store.ErrDead)
		return
	}
	d.mu.waiting = append(d.mu.waiting, done)
	if !d.mu.running {
		d.mu.running = true
		var ctx context.Context
		ctx, d.mu.stop = context.WithCancel(context.Background())
		d.runs.Go(func() { s.routineDefragment(ctx) })
	}
}

func (s *State) routineDefragment(ctx context.Context) {
	d := &s.defragmenter
	for {
		d.mu.Lock()
		waiting := d.mu.waiting
		d.mu.waiting = nil
		if len(waiting) == 0 {
			d.mu.running = false
			d.mu.stop()
			d.mu.Unlock()
			return
		}
		d.mu.Unlock()
		err := s.options.AroundDefragment(func() error { return s.defragment(ctx) })
		for _, done := range waiting {
			done(err)
		}
	}
}

// defragment rewrites the store in use. If a snapshot replaces the store, it rewrites the new
// one.
func (s *State) defragment(ctx context.Context) error {
	for {
		err := s.Data.Store().Defragment(ctx, s.options.RoomToDefragment)
		if ctx.Err() != nil || !errors.Is(err, store.ErrReplaced) {
			return err
		}
	}
}

// close ends a run early and waits for its end.
func (d *defragmenter) close() {
	d.mu.Lock()
	d.mu.closed = true
	if d.mu.running {
		d.mu.stop()
	}
	d.mu.Unlock()
	d.runs.Wait()
}
