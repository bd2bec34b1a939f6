package watch

// A slice serves the watchers at the front of Stream.lagging. The functions of this file decide how many, and when the others are next.

// mostTurns is how many slices in a row serve the same watchers while others lag. A watcher becomes live only
// if nothing was written between a slice and the next plan. Under steady writes, that needs slices that
// follow each other closely.
const mostTurns = 16

// mostServed limits the watchers of a stream that one slice serves. Serving more would keep the hub
// locked for too long.
const mostServed = 8192

// A slice is costly if it has more (event, watcher) pairs, or more bytes of records.
const (
	costlyMatches = 64 << 10
	costlyBytes   = 1 << 20
)

// adaptShare is called after a slice that ends before revision next. If the sink had no room for some watchers, their events were found
// in vain. After a costly slice, the next ones then serve only as many watchers as there was room for.
func (s *Stream) adaptShare(f *finding, next int64, unserved int) {
	switch {
	case unserved == 0:
		s.share *= 2
	case len(f.batch.matches) > costlyMatches || f.bytes > costlyBytes:
		s.share = max(1, len(f.list)-unserved)
	}
	s.sliced = true
	if next > f.view.Revision {
		return // the watchers stay at the front, where they become live
	}
	for s.served < len(f.list) && f.list[s.served].next >= next {
		s.served++
	}
}

// takeTurnLocked returns the number of watchers for the next slice. While the share limits that number, the watchers of the last slice
// go to the back first. Otherwise the others would fall far behind, and a compaction would cancel them.
func (s *Stream) takeTurnLocked() int {
	n, served := min(len(s.lagging), mostServed), s.served
	if s.joined && s.sliced { // a new watcher of quiet keys needs no room, so it does not wait for its turn
		s.joined, s.share = false, 0
	}
	s.served, s.sliced = 0, false
	if s.share <= 0 || s.share >= n {
		return n
	}
	if 0 < served && served < len(s.lagging) {
		s.rotateLocked(served)
	}
	return s.share
}

// rotateLocked moves the first n lagging watchers to the back.
func (s *Stream) rotateLocked(n int) {
	front := s.lagging[:n]
	s.lagging, s.turns = append(s.lagging[n:], front...), 0
	clear(front)
}
