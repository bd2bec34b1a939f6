package watch

import (
	"sync"

	"etcd.alt/internal/mvcc"
)

// inbox has the changes that Step has not delivered yet.
type inbox struct {
	limit  int           // limit of mu.bytes
	signal chan struct{} // capacity 1; signals new or dropped changes

	mu struct {
		sync.Mutex
		changes, spare []mvcc.Change
		bytes          int
		// lost is the revision up to which changes were dropped, 0 for none. changes has only
		// later ones.
		lost int64
	}
}

// changeOverhead is the memory use of a change, excluding its record.
const changeOverhead = 96

func (in *inbox) put(changes []mvcc.Change) {
	in.mu.Lock()
	for i := range changes {
		in.mu.bytes += len(changes[i].Record) + changeOverhead
	}
	if in.mu.bytes > in.limit {
		in.dropLocked(changes[len(changes)-1].Revision.Main)
	} else {
		in.mu.changes = append(in.mu.changes, changes...)
	}
	in.mu.Unlock()
	in.wake()
}

// lose drops all changes. Everything up to revision must be read from the store.
func (in *inbox) lose(revision int64) {
	in.mu.Lock()
	in.dropLocked(revision)
	in.mu.Unlock()
	in.wake()
}

func (in *inbox) dropLocked(revision int64) {
	clear(in.mu.changes)
	in.mu.changes, in.mu.bytes, in.mu.lost = in.mu.changes[:0], 0, revision
}

func (in *inbox) wake() {
	select {
	case in.signal <- struct{}{}:
	default:
	}
}

// take empties the inbox. The caller returns the slice with giveBack.
func (in *inbox) take() (changes []mvcc.Change, lost int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	changes, lost = in.mu.changes, in.mu.lost
	in.mu.changes, in.mu.spare, in.mu.bytes, in.mu.lost = in.mu.spare[:0], nil, 0, 0
	return changes, lost
}

// keepChanges is the capacity of the largest list that is reused.
const keepChanges = 1 << 12

func (in *inbox) giveBack(changes []mvcc.Change) {
	if cap(changes) > keepChanges {
		return
	}
	clear(changes)
	in.mu.Lock()
	in.mu.spare = changes[:0]
	in.mu.Unlock()
}

// waiting returns the number of changes.
func (in *inbox) waiting() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.mu.changes)
}
