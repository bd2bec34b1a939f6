package segment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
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

	deleting sync.Mutex   // held by clean; taken after Log.rewriting
	hurried  atomic.Int64 // calls of clean without rests that wait for deleting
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

// putBack returns paths from take that were not deleted.
func (w *waste) putBack(paths []string) {
	w.Lock()
	defer w.Unlock()
	w.paths = append(paths, w.paths...)
}

// clean deletes the replaced segments that no reader needs any more, durably. If rest is set, clean frees their space in
// steps, and calls rest after each step. If Options.Stopping holds or a call without rest waits, such a call frees the
// remainder of its current file at once, and leaves the other files to the next call.
func (l *Log) clean(rest func()) error {
	w := &l.waste
	if rest == nil {
		w.hurried.Add(1)
		w.deleting.Lock()
		w.hurried.Add(-1)
	} else {
		w.deleting.Lock()
	}
	defer w.deleting.Unlock()
	paths := w.take()
	for i, path := range paths {
		var err error
		switch {
		case rest == nil:
			err = unlink.File(context.Background(), l.o.FS, path, nil, nil)
		case l.interrupted():
			w.putBack(paths[i:])
			return nil
		default:
			err = l.deleteInSteps(path, l.steps(paths[i:]), rest)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // unshare may have used the name of an unfinished file
			return fmt.Errorf("segment: %w", err)
		}
	}
	return nil
}

// interrupted reports whether a deletion in steps must end.
func (l *Log) interrupted() bool {
	return l.waste.hurried.Load() > 0 || l.o.Stopping != nil && l.o.Stopping()
}

// deleteInSteps deletes a file, and frees its space in steps until it is interrupted.
func (l *Log) deleteInSteps(path string, step func() int64, rest func()) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	return unlink.File(ctx, l.o.FS, path, step, func() {
		if rest(); l.interrupted() {
			cancel()
		}
	})
}

// lead is how many bytes a deletion frees for each byte that is appended meanwhile, if there is more garbage than needed data.
// Rewrites run on the same goroutine, and need most of its time.
const lead = 8

// steps returns the sizes of the steps for the first of the replaced files in paths. Garbage in the current
// segments counts, too, because no rewrite removes it until clean returns.
func (l *Log) steps(paths []string) (next func() int64) {
	s := l.hold()
	defer s.drop()
	live, garbage := usage(s.parts)
	for _, path := range paths {
		if info, err := l.o.FS.Stat(path); err == nil { // the deletion reports errors
			garbage += info.Size()
		}
	}
	least, mark := unlink.Step(l.o.FS, l.o.Dir, garbage, live), l.total.bytes.Load()
	return func() int64 {
		if garbage <= live {
			return least
		}
		last := mark
		mark = l.total.bytes.Load()
		return max(least, lead*(mark-last))
	}
}
