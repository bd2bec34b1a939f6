package cache

import (
	"sync"

	"github.com/tidwall/btree/v2"
)

// waiters has the callers of Wait by revision, so that a view wakes only those that it satisfies. It is safe for concurrent use.
type waiters struct {
	mu         sync.Mutex
	byRevision btree.Map[int64, *waiting]
}

// waiting stands for the callers that wait for one revision.
type waiting struct {
	published chan struct{}
	callers   int
}

// add returns a channel that a later call of wake closes at the revision. The caller must call leave once.
func (w *waiters) add(revision int64) (published <-chan struct{}, leave func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	one := w.byRevision.Get(revision)
	if one == nil {
		one = &waiting{published: make(chan struct{})}
		w.byRevision.Set(revision, one)
	}
	one.callers++
	return one.published, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if one.callers--; one.callers == 0 && w.byRevision.Get(revision) == one {
			w.byRevision.Delete(revision)
		}
	}
}

// wake closes the channels of all revisions up to this one.
func (w *waiters) wake(revision int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		_, one, ok := w.byRevision.PopFrontFunc(func(wanted int64, _ *waiting) bool { return wanted <= revision })
		if !ok {
			return
		}
		close(one.published)
	}
}
