package watch

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"etcd.alt/internal/mvcc"
)

// Options are the settings of a Hub. View must be set.
type Options struct {
	// View returns the published view of the keys. The changes of a batch are published before
	// Take is called.
	View func() *mvcc.View
	// InboxBytes limits the bytes of the changes that wait for Step. If it is exceeded, these changes are
	// dropped, and all watchers read them from the store. The default is 64 MiB.
	InboxBytes int
	// Watchers and WatcherBytes limit the number of all watchers and their memory. The defaults
	// are 1,000,000 and 1 GiB.
	Watchers     int
	WatcherBytes int64
}

func (o Options) withDefaults() Options {
	if o.InboxBytes == 0 {
		o.InboxBytes = 64 << 20
	}
	if o.Watchers == 0 {
		o.Watchers = 1_000_000
	}
	if o.WatcherBytes == 0 {
		o.WatcherBytes = 1 << 30
	}
	return o
}

// Hub delivers changes to watchers. The goroutine that applies entries calls Take and Replaced.
// Only one goroutine at a time may call Step, and the same holds for Tick. CatchUp and the
// methods of a Stream may be called on any goroutine.
type Hub struct {
	o       Options
	active  atomic.Bool // there are watchers
	inbox   inbox
	lagging backlog
	wide    wideRevisions
	chunk   int // bytes that are offered to a sink at once
	largest int // limit of the bytes of a response
	matches int // limit of the pairs (event, watcher) in one batch

	events atomic.Uint64 // number of events delivered to sinks
	spare  sync.Pool     // of *batch, for CatchUp

	mu struct {
		sync.Mutex
		position int64 // live watchers have got everything up to here
		// While Step delivers a batch, ahead is the last revision of that batch. Between batches it equals
		// position. Step unlocks the hub during a delivery, so a new watcher is live only if it starts above ahead.
		ahead    int64
		visits   int // watchers visited since the last unlock
		index    *index
		streams  set
		asking   set    // streams that wait for a progress response
		notified set    // streams with watchers that want regular progress responses
		batches  uint64 // number of batches so far
		watchers int    // including dead ones with IDs still in use
		bytes    int64  // memory use of these watchers
		slow     int    // watchers that lag
	}

	// The fields from here on belong to Step.
	batch   batch
	groups  []*group
	out     []byte
	prev    previousReader
	offered int // bytes since the last flush
	flushes []*Stream
}

// New returns a hub without streams.
func New(o Options) *Hub {
	h := &Hub{o: o.withDefaults(), chunk: chunkBytes, largest: largestResponse, matches: maxMatches}
	h.inbox.limit, h.inbox.signal = h.o.InboxBytes, make(chan struct{}, 1)
	h.lagging.more.L = &h.lagging.mu.Mutex
	h.mu.index = newIndex()
	return h
}

// Take queues the changes of a batch for Step. It is called after they are published, and before
// any client gets an answer. It keeps the records, but not the slice. It never blocks, and does
// nothing if there are no watchers.
func (h *Hub) Take(changes []mvcc.Change) {
	if len(changes) > 0 && h.active.Load() {
		h.inbox.put(changes)
	}
}

// Replaced is called when a snapshot has replaced the published state. All watchers then read
// from the store.
func (h *Hub) Replaced() {
	if h.active.Load() {
		h.inbox.lose(h.o.View().Revision)
	}
}

// Due returns a channel that receives when Step may have work.
func (h *Hub) Due() <-chan struct{} { return h.inbox.signal }

// Limits of the changes that are delivered under one lock: their number, and the bytes of their
// records. Revisions are not split.
const (
	stepChanges = 512
	stepBytes   = 64 << 10
)

// Step delivers the changes of the inbox. It never waits for a client, but may read previous
// records from the disk.
func (h *Hub) Step() {
	all, lost := h.inbox.take()
	if lost > 0 {
		h.mu.Lock()
		h.loseLocked(lost)
		h.finishLocked(nil)
	}
	for left := all; len(left) > 0; {
		n := cut(left)
		h.handOut(left[:n])
		left = left[n:]
	}
	h.inbox.giveBack(all)
}

// cut returns how many changes to deliver at once.
func cut(changes []mvcc.Change) int {
	n, bytes := 0, 0
	for ; n < len(changes); n++ {
		whole := n > 0 && changes[n].Revision.Main != changes[n-1].Revision.Main
		if whole && (n >= stepChanges || bytes >= stepBytes) {
			break
		}
		bytes += len(changes[n].Record)
	}
	return n
}

// loseLocked makes all watchers read from the store up to revision.
func (h *Hub) loseLocked(revision int64) {
	if revision <= h.mu.position {
		return
	}
	h.mu.ahead = max(h.mu.ahead, revision)
	for i := len(h.mu.streams.list) - 1; i >= 0; i-- { // backwards, as in eachLocked
		if i < len(h.mu.streams.list) {
			h.mu.streams.list[i].lagLocked()
		}
	}
	h.arriveLocked(revision)
}

// arriveLocked advances the position to revision and resets ahead to it, which ends a delivery.
func (h *Hub) arriveLocked(revision int64) {
	h.mu.position = max(h.mu.position, revision)
	h.mu.ahead = h.mu.position
}

// heldVisits is how many watchers are visited before the hub is unlocked for a moment: about a
// tenth of a millisecond.
const heldVisits = 2048

// eachLocked calls fn for all watchers of a list. It unlocks the hub from time to time, so the
// list may change meanwhile. The last watcher takes the place of a removed one, so the loop
// runs backwards: it may visit a watcher twice, but misses none that stays. It misses watchers
// that are added meanwhile.
func (h *Hub) eachLocked(list *[]*watcher, fn func(*watcher)) {
	for i := len(*list) - 1; i >= 0; i-- {
		if i < len(*list) {
			fn((*list)[i])
		}
		h.visitedLocked()
	}
}

// visitedLocked counts a visit, and unlocks the hub for a moment after heldVisits of them.
func (h *Hub) visitedLocked() {
	if h.mu.visits++; h.mu.visits >= heldVisits {
		h.mu.visits = 0
		h.mu.Unlock()
		h.mu.Lock()
	}
}

// maxMatches limits the (event, watcher) pairs that are delivered in one batch.
const maxMatches = 1 << 21

// handOut delivers changes, which are complete revisions, to live watchers.
func (h *Hub) handOut(changes []mvcc.Change) {
	h.mu.Lock()
	to := changes[len(changes)-1].Revision.Main
	if to <= h.mu.position {
		h.mu.Unlock()
		return
	}
	h.mu.ahead = to
	h.mu.batches++
	b := &h.batch
	b.reset(h.mu.batches)
	defer b.release() // the events keep all changes in memory, and without watchers no next batch comes
	waiting := 0      // index of the first stream that was not flushed yet
	// Watchers with large responses must not use up the limits of the batch.
	h.deferLocked(changes, liveBytes)
	if h.collectLocked(changes) && h.completeLocked() {
		for i, s := range b.streams {
			if h.offered >= flushBytes {
				h.mu.Unlock()
				for ; waiting < i; waiting++ {
					b.streams[waiting].sink.Flush()
				}
				h.mu.Lock()
				h.offered = 0
			}
			if !s.closed && (s.starvingLocked() || !h.deliverLocked(s, to)) {
				s.lagUnservedLocked(to)
			}
			clear(s.touched)
		}
	} else {
		h.deferLocked(changes, 0)
		for _, s := range b.streams {
			clear(s.touched)
		}
	}
	h.arriveLocked(to)
	h.finishLocked(b.streams[waiting:])
}

// deferLocked makes watchers lag if the records of their keys among the changes have more than most bytes. They read
// the changes from the store. The others stay live, and so do those with a filter against all of the changes.
func (h *Hub) deferLocked(changes []mvcc.Change, most int) {
	puts, deletes := 0, 0 // bytes
	for i := range changes {
		if c := &changes[i]; c.Tombstone {
			deletes += len(c.Record)
		} else {
			puts += len(c.Record)
		}
	}
	if puts+deletes <= most {
		return
	}
	lag := func(w *watcher) {
		if puts > 0 && !w.noPut || deletes > 0 && !w.noDelete {
			w.stream.dropBackLocked(w)
			w.stream.scheduleLocked()
		}
	}
	bytes := map[*group]int{}
	for i := range changes {
		h.groups = h.mu.index.groups(h.groups[:0], changes[i].Key())
		for _, g := range h.groups {
			if g.deferred == h.batch.number {
				continue
			}
			if bytes[g] += len(changes[i].Record); bytes[g] > most {
				g.deferred = h.batch.number
				h.eachLocked(&g.watchers, lag)
			}
		}
		h.visitedLocked()
	}
}

// finishLocked sends the progress responses that have waited for the new position. It unlocks the
// hub, and flushes the streams that got such a response, and the given streams.
func (h *Hub) finishLocked(streams []*Stream) {
	h.flushes = append(h.flushes[:0], streams...)
	for i := len(h.mu.asking.list) - 1; i >= 0; i-- { // backwards, because a stream leaves the list when it is answered
		if s := h.mu.asking.list[i]; s.answerLocked() {
			h.flushes = append(h.flushes, s)
		}
	}
	h.offered = 0
	h.mu.Unlock()
	for i, s := range h.flushes {
		s.sink.Flush()
		h.flushes[i] = nil
	}
}

// collectLocked finds the watchers of each change. It returns false if there are too many
// matches; the watchers must then read from the store.
func (h *Hub) collectLocked(changes []mvcc.Change) bool {
	b := &h.batch
	var c *mvcc.Change
	var known bool // the change is already an event of the batch
	visit := func(w *watcher) {
		if !w.live || !w.wants(c) || w.stream.closed || known && b.has(w) {
			return
		}
		if !known {
			known = true
			b.event(c)
		}
		if b.add(w, c.Revision.Main) {
			s := w.stream
			if s.batch != b.number {
				s.batch = b.number
				s.touched = s.touched[:0]
				b.streams = append(b.streams, s)
			}
			s.touched = append(s.touched, w)
		}
	}
	for i := range changes {
		if c = &changes[i]; c.Revision.Main <= h.mu.position {
			continue
		}
		known = false
		h.groups = h.mu.index.groups(h.groups[:0], c.Key())
		for _, g := range h.groups {
			if g.deferred != b.number {
				h.eachLocked(&g.watchers, visit)
			}
		}
		h.visitedLocked()
		if len(b.matches) > h.matches {
			return false
		}
	}
	return true
}

// completeLocked adds previous records to the events for which a watcher wants them. It reads
// from the disk, and unlocks the hub meanwhile. If it returns false, the watchers must read
// from the store.
func (h *Hub) completeLocked() bool {
	b := &h.batch
	var view *mvcc.View
	var room [parallelReads]int
	for i := 0; i < b.events.len() && !b.incomplete; {
		wanted := room[:0]
		for ; i < b.events.len() && len(wanted) < parallelReads; i++ {
			if b.events.at(i).wanted {
				wanted = append(wanted, i)
			}
		}
		if len(wanted) == 0 {
			break
		}
		if view == nil {
			view = h.o.View()
			h.mu.Unlock()
			defer h.mu.Lock()
		}
		if h.prev.complete(view, b, wanted) != nil {
			return false // CatchUp will meet the same error
		}
	}
	return true
}

const (
	// largestResponse limits the bytes of the events in one response. Clients accept messages of at most
	// math.MaxInt32 bytes; the difference leaves room for the other fields.
	largestResponse = math.MaxInt32 - 1<<16
	// chunkBytes is the size of one HTTP/2 frame.
	chunkBytes = 16 << 10
	// liveBytes is the largest response that is encoded under the lock.
	liveBytes = 256 << 10
	// completeBytes is the size of a batch at which no more previous records are read for it. Deletions are small,
	// but their previous records may be large.
	completeBytes = 4 << 20
	// flushBytes is how many bytes are offered before the streams are flushed. Streams may share a connection. If
	// more were offered between flushes, that connection would have to queue copies of the responses.
	flushBytes = 48 << 10
)

// deliverLocked offers a stream the responses of its watchers in the batch. It returns false if
// the stream has no room. Each watcher that has received its events continues at revision to+1. If its response exceeds
// liveBytes or lacks previous records, a watcher lags.
func (h *Hub) deliverLocked(s *Stream, to int64) bool {
	b, header := &h.batch, s.sink.Header()
	slices.Reverse(s.touched) // eachLocked has found them backwards
	out, first, messages, events := h.out[:0], 0, 0, 0
	offer := func(end int) bool {
		if messages == 0 {
			return true
		}
		if !s.sink.Offer(out, messages) {
			return false
		}
		h.offered += len(out)
		s.overtaking += len(out)
		for _, w := range s.touched[first:end] {
			if w.live {
				w.next, w.told = to+1, true
			}
		}
		h.events.Add(uint64(events))
		out, first, messages, events = out[:0], end, 0, 0
		return true
	}
	for i, w := range s.touched {
		if w.dead {
			continue // cancelled since it was found
		}
		size := b.size(w)
		if size > liveBytes || w.prev && b.incomplete {
			s.dropBackLocked(w)
			s.scheduleLocked()
			continue
		}
		if len(out)+size+maxResponseOverhead > h.chunk && !offer(i) {
			return false
		}
		var m, e int
		out, m, e = b.appendResponse(out, w, header, w.revision, size, s.fragment)
		messages, events = messages+m, events+e
	}
	ok := offer(len(s.touched))
	if h.out = out; cap(out) > keepArena {
		h.out = nil
	}
	return ok
}

// Tick sends progress responses to watchers that want them regularly and have got nothing for an
// interval. The parameter now is the time since an arbitrary fixed moment. The function jitter
// returns a random delay for the next response of a stream.
func (h *Hub) Tick(now, interval time.Duration, jitter func(most time.Duration) time.Duration) {
	var due []*Stream
	h.mu.Lock()
	for _, s := range h.mu.notified.list {
		if s.due == 0 {
			s.due = now + interval + jitter(interval/10)
		}
		if now >= s.due {
			due = append(due, s)
		}
	}
	h.mu.Unlock()
	for _, s := range due { // the hub is locked for one stream at a time
		h.mu.Lock()
		// While Step is delivering, the next tick is early enough.
		if h.mu.ahead == h.mu.position && !s.closed && s.notifyLocked() {
			s.due = now + interval + jitter(interval/10)
		}
		h.mu.Unlock()
		s.sink.Flush()
	}
}

// Stats has the counters of a Hub.
type Stats struct {
	// Slow is the number of watchers that read from the store.
	Streams, Watchers, Slow int
	// Events counts the events delivered to sinks, once for each watcher. Pending is the number
	// of changes that wait for Step.
	Events  uint64
	Pending int
}

// Stats returns the present values.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	n := Stats{Streams: len(h.mu.streams.list), Watchers: h.mu.watchers, Slow: h.mu.slow, Events: h.events.Load()}
	h.mu.Unlock()
	n.Pending = h.inbox.waiting()
	return n
}
