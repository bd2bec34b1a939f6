package recipe

import "sync"

// Tasks are goroutines with one owner. The zero value is usable.
type Tasks struct {
	mu    sync.Mutex
	ended bool
	group sync.WaitGroup
}

// Go runs do on a goroutine. After End it does nothing and returns false.
func (t *Tasks) Go(do func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.ended {
		t.group.Go(do)
	}
	return !t.ended
}

// End prevents Go from starting new goroutines, and waits for the running ones. It may be called more than
// once.
func (t *Tasks) End() {
	t.mu.Lock()
	t.ended = true
	t.mu.Unlock()
	t.group.Wait()
}
