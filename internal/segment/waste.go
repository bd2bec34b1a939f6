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
	paths := l.waste.take()
	for i, path := range paths {
		var step int64
		if rest != nil {
			step = l.step(paths[i:])
		}
		if err := unlink.File(context.Background(), l.o.FS, path, step, rest); err != nil {
			return fmt.Errorf("segment: %w", err)
		}
	}
	return nil
}

// step returns how many bytes clean frees at a time while the replaced files in paths remain. Garbage in the current
// segments counts, too, because no rewrite removes it until clean returns.
func (l *Log) step(paths []string) int64 {
	s := l.hold()
	defer s.drop()
	live, garbage := usage(s.parts)
	for _, path := range paths {
		if info, err := l.o.FS.Stat(path); err == nil { // the deletion reports errors
			garbage += info.Size()
		}
	}
	return unlink.Step(l.o.FS, l.o.Dir, garbage, live)
}
