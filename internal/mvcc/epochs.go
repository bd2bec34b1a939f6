package mvcc

import (
	"cmp"
	"slices"
	"strings"
)

const (
	// epochLen is the largest number of changes in an epoch. An epoch is also closed when its keys have
	// epochBytes bytes. Closing sorts its changes, which takes a few milliseconds on the goroutine that
	// applies entries.
	epochLen   = 4096
	epochBytes = 1 << 20
	// keptEpochs limits the changes in memory to a quarter of a million, of about 50
	// bytes each. keptBytes limits the size of their keys.
	keptEpochs = 64
	keptBytes  = 32 << 20
)

// epochs has the latest creations and deletions of keys. With them, the number of keys at a recent revision
// can be computed without a walk. A View has an immutable copy; only the Update's copy grows.
type epochs struct {
	// floor is the lowest revision since which all changes are known.
	floor  int64
	kept   int      // the largest number of closed epochs
	closed []*epoch // oldest first
	open   []change // the changes of the open epoch, in revision order
	// The size of the keys in the closed and in the open epochs.
	closedBytes, openBytes int
}

// change is the creation (+1) or the deletion (−1) of a key.
type change struct {
	key   string
	main  int64
	delta int32
}

// epoch has consecutive changes, sorted by key.
type epoch struct {
	first, last int64 // the revisions of the oldest and the newest change
	keys        keys
	mains       []int64
	sums        []int32 // sums[i] is the net of the first i changes
}

// expect announces n changes at revision main. If they would displace all epochs, expect drops these at once, and add
// ignores that revision.
func (e *epochs) expect(n int, main int64) {
	if n >= (e.kept+1)*epochLen {
		*e = epochs{floor: main, kept: e.kept}
	}
}

// add records a change, and keeps key. Changes come in the order of their revisions.
func (e *epochs) add(key string, main int64, delta int32) {
	if main <= e.floor { // since needs only later changes
		return
	}
	e.open = append(e.open, change{key, main, delta})
	e.openBytes += len(key)
	if len(e.open) < epochLen && e.openBytes < epochBytes {
		return
	}
	// Readers may have the old slice, so it is copied.
	closed := append(slices.Clone(e.closed), newEpoch(e.open))
	e.closedBytes += e.openBytes
	for len(closed) > e.kept || e.closedBytes > keptBytes {
		e.floor = closed[0].last
		e.closedBytes -= closed[0].keys.size()
		closed = closed[1:]
	}
	e.closed, e.open, e.openBytes = closed, make([]change, 0, len(e.open)), 0
}

func newEpoch(changes []change) *epoch {
	e := &epoch{first: changes[0].main, last: changes[len(changes)-1].main}
	sorted := slices.Clone(changes)
	slices.SortFunc(sorted, func(a, b change) int {
		return cmp.Or(strings.Compare(a.key, b.key), cmp.Compare(a.main, b.main))
	})
	size := 0
	for _, c := range sorted {
		size += len(c.key)
	}
	e.keys = keys{bytes: make([]byte, 0, size), ends: make([]uint32, 0, len(sorted))}
	e.mains, e.sums = make([]int64, len(sorted)), make([]int32, len(sorted)+1)
	for i, c := range sorted {
		e.keys.push(c.key)
		e.mains[i] = c.main
		e.sums[i+1] = e.sums[i] + c.delta
	}
	return e
}

// since returns by how many keys a span has grown since revision main. It returns
// false if main is too old.
func (e *epochs) since(s span, main int64) (net int, ok bool) {
	if main < e.floor {
		return 0, false
	}
	for i := len(e.closed) - 1; i >= 0 && e.closed[i].last > main; i-- {
		net += e.closed[i].since(s, main)
	}
	for i := len(e.open) - 1; i >= 0 && e.open[i].main > main; i-- {
		if c := &e.open[i]; s.has(c.key) {
			net += int(c.delta)
		}
	}
	return net, true
}

func (e *epoch) since(s span, main int64) (net int) {
	lo, hi := e.keys.find(s.lo), e.keys.len()
	if !s.open {
		hi = max(e.keys.find(s.hi), lo)
	}
	if e.first > main {
		return int(e.sums[hi] - e.sums[lo])
	}
	for i := lo; i < hi; i++ {
		if e.mains[i] > main {
			net += int(e.sums[i+1] - e.sums[i])
		}
	}
	return net
}
