package store

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
)

// ErrReplaced is returned by a store that a snapshot has replaced. Retry on the current store.
var ErrReplaced = errors.New("store: replaced by another")

// users counts the calls and cursors that use the engine, so that it is not closed while any of
// them is active.
type users struct {
	n    atomic.Int64  // far below zero after shut
	idle chan struct{} // closed after shut, when all callers have left
	once sync.Once
}

// nobody is added to the count by shut. It makes the count negative, so that enter refuses new callers.
const nobody = math.MinInt64 / 2

// enter reports whether the engine may be used. If so, the caller must call leave afterwards.
func (u *users) enter() bool {
	if u.n.Add(1) > 0 {
		return true
	}
	u.leave()
	return false
}

func (u *users) leave() {
	if u.n.Add(-1) == nobody {
		u.once.Do(func() { close(u.idle) })
	}
}

// shut refuses new callers, and blocks until all active callers have left.
func (u *users) shut() {
	if u.n.Add(nobody) == nobody {
		u.once.Do(func() { close(u.idle) })
	}
	<-u.idle
}

// Retire makes every later call fail with ErrReplaced. It waits for running calls and open
// cursors, and closes the store without a flush. An open cursor ends at its next step.
func (s *Store) Retire() error {
	s.die(ErrReplaced, false)
	return s.abandon()
}
