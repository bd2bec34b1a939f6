package watch

import "slices"

// The functions of this file select the revision at which a slice begins, and the lagging watchers that it serves.

// mostServed limits the watchers of a stream that one plan examines: those at the front of Stream.lagging. More would keep
// the hub locked for too long.
const mostServed = 8192

// mostTurns is how many slices in a row serve the front of Stream.lagging while others lag. A watcher becomes live only
// if nothing was written between a slice and the next plan. Under steady writes, that needs slices that
// follow each other closely.
const mostTurns = 16

// recentFraction defines recent watchers: they lack at most 1/recentFraction of the revisions that the last one lacks.
const recentFraction = 16

// sliceStart returns the first revision of a slice, which is the lowest cursor of the watchers. If recent is set, it is the
// lowest cursor of the recent ones, if there are any. Otherwise they would get no event until the others have replayed their history.
func sliceStart(list []*watcher, newest int64, recent bool) int64 {
	from := lowestCursor(list, 0)
	if recent {
		return max(from, lowestCursor(list, newest-(newest-from)/recentFraction))
	}
	return from
}

// lowestCursor returns the lowest cursor that is not below least, or 0 if there is none.
func lowestCursor(list []*watcher, least int64) (next int64) {
	for _, w := range list {
		if w.next >= least && (next == 0 || w.next < next) {
			next = w.next
		}
	}
	return next
}

// share is the most watchers of a slice; 0 for no limit.
type share int

// shares has a share for each kind of slice, because the events of recent watchers may be far smaller than those of a replay.
type shares struct{ replay, recent share }

// of returns the share for a slice that begins at revision from.
func (s *shares) of(list []*watcher, from int64) *share {
	if from > lowestCursor(list, 0) {
		return &s.recent
	}
	return &s.replay
}

// pick returns the watchers for a slice that begins at revision from. If the share limits their number, it selects the lowest
// cursors, so that a compaction finds no watcher far behind the others. Among equal cursors it selects the watchers that
// began to lag last: a new watcher of quiet keys needs no room.
func (s share) pick(list []*watcher, from int64) []*watcher {
	if s == 0 || int(s) >= len(list) {
		return list
	}
	var cursors []int64
	for _, w := range list {
		if w.next >= from {
			cursors = append(cursors, w.next)
		}
	}
	slices.Sort(cursors)
	n := min(int(s), len(cursors))
	highest := cursors[n-1]
	picked, ties := make([]*watcher, 0, n), n-slices.Index(cursors, highest)
	for _, w := range slices.Backward(list) {
		switch {
		case w.next == highest && ties > 0:
			picked, ties = append(picked, w), ties-1
		case from <= w.next && w.next < highest:
			picked = append(picked, w)
		}
	}
	return picked
}

// A slice is costly if it has more (event, watcher) pairs, or more bytes of records.
const (
	costlyMatches = 64 << 10
	costlyBytes   = 1 << 20
)

// adapt is called after a slice. If the sink had no room for some watchers, their events were found
// in vain. After a costly slice, the next ones then serve only as many watchers as there was room for.
func (s *share) adapt(f *finding, unserved int) {
	switch {
	case unserved == 0 && len(f.list) == int(*s):
		*s *= 2
	case unserved > 0 && (len(f.batch.matches) > costlyMatches || f.bytes > costlyBytes):
		*s = share(max(1, len(f.list)-unserved))
	}
}
