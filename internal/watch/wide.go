package watch

import "sync"

// wideChanges is the number of skipped changes from which a scan counts as wide. The limits of a slice end it sooner, unless
// its last revision is large.
const wideChanges = 16 << 10

// wideRevisions has the last large revisions that scans have met, such as the deletion of a prefix. A scan cannot stop within a
// revision. So one stream scans it, and the others search the index. It is only a hint, and safe for concurrent use.
type wideRevisions struct {
	mu struct {
		sync.Mutex
		known [16]wideRevision
		next  int // the place that is overwritten next
	}
}

type wideRevision struct{ revision, changes int64 }

// note is called after a scan has ended with a revision, and has skipped some changes.
func (w *wideRevisions) note(revision, changes int64) {
	if changes < wideChanges {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.mu.known {
		if known := &w.mu.known[i]; known.revision == revision {
			known.changes = max(known.changes, changes)
			return
		}
	}
	w.mu.known[w.mu.next] = wideRevision{revision, changes}
	w.mu.next = (w.mu.next + 1) % len(w.mu.known)
}

// ahead returns the changes of the known revisions that a scan may reach if it begins at from.
func (w *wideRevisions) ahead(from int64) (changes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, known := range w.mu.known {
		if from <= known.revision && known.revision < from+sliceRevisions {
			changes += known.changes
		}
	}
	return changes
}
