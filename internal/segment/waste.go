package segment

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"etcd.alt/internal/unlink"
)

// waste has the replaced segments that no reader needs any more. If the last reader deleted a segment itself, its
// goroutine would wait for the disk.
type waste struct {
	sync.Mutex
	paths  []string
	unused func()       // see Options.Unused
	inUse  atomic.Int64 // replaced segments that a reader still needs
}

func (w *waste) add(path string) {
	w.Lock()
	w.paths = append(w.paths, path)
	w.Unlock()
	if w.unused != nil {
		w.unused()
	}
}

func (w *waste) take() []string {
	w.Lock()
	defer w.Unlock()
	paths := w.paths
	w.paths = nil
	return paths
}

// clean deletes the replaced segments that no reader needs any more, durably. If rest is set, clean frees their space in
// steps, and calls rest after each step.
func (l *Log) clean(rest func()) error {
	for _, path := range l.waste.take() {
		if err := unlink.File(context.Background(), l.o.FS, path, rest); err != nil {
			return fmt.Errorf("segment: %w", err)
		}
	}
	return nil
}
