package segment

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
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
		if err := l.remove(path, rest); err != nil {
			return fmt.Errorf("segment: %w", err)
		}
	}
	return nil
}

// remove deletes a segment. The deletion is durable before the file shrinks, so a crash never leaves a part of a segment.
func (l *Log) remove(path string, rest func()) error {
	var f vfs.File
	if rest != nil {
		if opened, err := l.o.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified); err == nil {
			f = opened
			defer f.Close() // frees the space that shrink has left
		}
	}
	if err := l.o.FS.Remove(path); err != nil {
		return err
	}
	if err := l.syncDir(); err != nil {
		return err
	}
	if f != nil {
		shrink(f, rest)
	}
	return nil
}
