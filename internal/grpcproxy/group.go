package grpcproxy

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// Cancel reasons of watchers that the proxy refuses.
const (
	reasonDuplicate = "mvcc: duplicate watch ID provided on the WatchStream"
	reasonFull      = "etcdserver: this proxy has no room for more watchers"
)

// refusedID is the watch ID in refusals, and in answers to progress requests.
const refusedID = -1

// interest has the fields of a request that must be equal for watchers to share a watch.
type interest struct {
	key, end                        string
	noPut, noDelete, prev, fragment bool
}

// kind has the fields that must be equal for watchers to be created by one request. The field now is set for
// watchers without a start revision, whose watch must begin at the current revision.
type kind struct {
	interest
	now bool
}

// group has the watchers of one identity. They share one stream to a member. On that stream, watchers with the same
// interest share a watch.
type group struct {
	p      *Proxy
	from   *origin
	users  int // number of client streams; guarded by watches.mu
	ctx    context.Context
	cancel context.CancelFunc
	out    *sender
	start  sync.Once // starts routineShared

	mu struct {
		sync.Mutex
		streams map[*clientStream]struct{}
		failed  error // the reason, if all streams must end

		lastID   int64
		byID     map[int64]*shared
		shared   map[interest][]*shared // watches that the member has created
		creating []*shared              // pending create requests, oldest first; the member answers in this order
		// busy has the pending create request of each kind. gathering collects watchers for the next one. These
		// watchers cannot join the pending request, because its revision may predate their own requests.
		busy, gathering map[kind]*shared

		header   header
		touched  []*clientStream
		buffer   []byte
		progress progress
		creation answerLimit // the timeout for create requests on the shared stream
	}
}

func newGroup(p *Proxy, from *origin) *group {
	g := &group{p: p, from: from, out: newSender()}
	g.ctx, g.cancel = context.WithCancel(metadata.NewOutgoingContext(p.ctx, from.metadata))
	g.mu.streams = map[*clientStream]struct{}{}
	g.mu.progress.waiting = map[*clientStream]struct{}{}
	g.mu.byID = map[int64]*shared{}
	g.mu.shared = map[interest][]*shared{}
	g.mu.busy, g.mu.gathering = map[kind]*shared{}, map[kind]*shared{}
	g.mu.creation = newAnswerLimit(createPatience)
	return g
}

// unlock sends the responses that were written since the lock was taken, and releases the lock.
func (g *group) unlock() {
	for _, cs := range g.mu.touched {
		cs.touched = false
		cs.rpc.Flush()
	}
	clear(g.mu.touched)
	g.mu.touched = g.mu.touched[:0]
	g.mu.Unlock()
}

func (g *group) add(cs *clientStream) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.failed == nil {
		g.mu.streams[cs] = struct{}{}
	}
	return g.mu.failed
}

func (g *group) remove(cs *clientStream) {
	g.mu.Lock()
	defer g.unlock()
	delete(g.mu.streams, cs)
	delete(g.mu.progress.waiting, cs)
	for _, w := range cs.watchers {
		g.removeLocked(w)
	}
}

// end ends all streams of clients.
func (g *group) end(why error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.failed = why
	for cs := range g.mu.streams {
		cs.end(why)
	}
}

// create handles a client's request to create a watcher.
func (g *group) create(cs *clientStream, r *etcdserverpb.WatchCreateRequest) {
	g.mu.Lock()
	defer g.unlock()
	w := &watcher{stream: cs, id: r.WatchId, next: r.StartRevision, notify: r.ProgressNotify, cancel: func() {}}
	cs.order = append(cs.order, w)
	refuse := func(reason string) {
		w.answer = &response{header: g.headerLocked(), created: true, canceled: true, reason: reason}
		g.answerLocked(cs)
	}
	if w.id != 0 && cs.watchers[w.id] != nil {
		refuse(reasonDuplicate)
		return
	}
	if w.id == 0 {
		for cs.watchers[cs.nextID] != nil {
			cs.nextID++
		}
		w.id = cs.nextID
		cs.nextID++
	}
	key, end := r.Key, r.RangeEnd
	if s := space(g.p.config.Namespace); s != "" {
		if len(key) == 0 {
			key = []byte{0}
		}
		key, end = s.interval(key, end)
	}
	if size := len(key) + len(end) + createOverhead; size > g.p.config.MaxSendBytes { // it would end the shared stream
		refuse(errs.RequestTooLarge.Error())
		return
	}
	w.interest = interest{key: string(key), end: string(end), prev: r.PrevKv, fragment: r.Fragment,
		noPut:    slices.Contains(r.Filters, etcdserverpb.WatchCreateRequest_NOPUT),
		noDelete: slices.Contains(r.Filters, etcdserverpb.WatchCreateRequest_NODELETE)}
	if !g.p.watches.reserve(w.interest.size()) {
		refuse(reasonFull)
		return
	}
	cs.watchers[w.id] = w
	cs.apart++
	g.p.counts.watchers.Inc()
	g.enterLocked(w)
}

// enterLocked lets a watcher join a shared watch, or catch up first if it needs much of the history.
func (g *group) enterLocked(w *watcher) {
	if g.nearLocked(w) {
		g.gatherLocked(w)
	} else {
		g.catchUpLocked(w)
	}
}

// nearby is how many revisions a watcher may be behind to be served from a shared watch at once.
const nearby = 1000

// nearLocked reports whether a watcher needs little of the history.
func (g *group) nearLocked(w *watcher) bool {
	seen := g.p.seen.Load()
	return w.next == 0 || w.next > 0 && seen > 0 && w.next+nearby > seen
}

// cancelWatcher ends a watcher for its client. It ignores an unknown ID.
func (g *group) cancelWatcher(cs *clientStream, id int64) {
	g.mu.Lock()
	defer g.unlock()
	if w := cs.watchers[id]; w != nil {
		w.unwanted = true
		if w.announced {
			g.endLocked(w, &response{header: g.headerLocked(), canceled: true})
		}
	}
}

// headerLocked returns the header for a response that the proxy generates itself.
func (g *group) headerLocked() header {
	h := g.mu.header
	h.revision = max(h.revision, g.p.seen.Load())
	return h
}

// unlimited is a room that no backlog reaches. Adding a size to it does not overflow.
const unlimited = math.MaxInt >> 1

// pushLocked sends a response regardless of the stream's backlog. It is for answers and cancellations: the
// client's requests bound their number.
func (g *group) pushLocked(cs *clientStream, id int64, r *response) {
	g.offerLocked(cs, id, unlimited, r.body())
}

// notifyLocked sends a periodic progress notification. If the stream has no room, the notification is skipped.
func (g *group) notifyLocked(w *watcher, r *response) {
	g.offerLocked(w.stream, w.id, budget, r.body())
}

// offerLocked queues a response if the stream has room within budget (see rpc.Stream.Offer), and reports success. bodies
// are the fragments of the response. Either all of them are queued, or none.
//
// If the stream has ended, the response is dropped. The stream stays in the group until its handler returns, and its
// watchers may have missed events. A progress response would make the client resume after those events.
func (g *group) offerLocked(cs *clientStream, id int64, budget int, bodies ...[]byte) bool {
	select {
	case <-cs.ended:
		return true
	default:
	}
	ok := true
	for i := 0; ok && i < len(bodies); i++ {
		g.mu.buffer = framed(g.mu.buffer, id, bodies[i])
		ok = cs.rpc.Offer(g.mu.buffer, 1, budget)
		budget = unlimited
	}
	if !cs.touched {
		cs.touched = true
		g.mu.touched = append(g.mu.touched, cs)
	}
	if cap(g.mu.buffer) > keptBuffer {
		g.mu.buffer = nil
	}
	return ok
}

// keptBuffer is the largest capacity of a buffer that is kept for reuse.
const keptBuffer = 1 << 20

// announceLocked sends the created response of a watcher, unless it was sent already. Clients expect these responses in
// the order of their requests, so the watcher may be parked behind earlier ones. answerLocked later resumes it with
// enterLocked. announceLocked returns false if the watcher is parked or has ended.
func (g *group) announceLocked(w *watcher, h header) bool {
	if w.gone || w.announced {
		return !w.gone
	}
	w.answer = &response{header: h, created: true}
	g.answerLocked(w.stream)
	w.parked = !w.announced && !w.gone
	return !w.parked && !w.gone
}

// answerLocked answers the requests of a client, in their order, as far as the answers are known.
func (g *group) answerLocked(cs *clientStream) {
	for len(cs.order) > 0 && (cs.order[0].answer != nil || cs.order[0].gone) {
		w := cs.order[0]
		cs.order[0] = nil
		cs.order = cs.order[1:]
		switch {
		case w.gone:
		case w.answer.canceled:
			g.pushLocked(cs, refusedID, w.answer)
			if cs.watchers[w.id] == w {
				g.removeLocked(w)
			}
		default:
			w.announced = true
			g.pushLocked(cs, w.id, w.answer)
			if w.unwanted {
				g.endLocked(w, &response{header: w.answer.header, canceled: true})
			} else if w.parked {
				w.parked = false
				g.enterLocked(w)
			}
		}
	}
	if len(cs.order) == 0 && cs.answered != nil {
		close(cs.answered)
		cs.answered = nil
	}
}

// endLocked ends a watcher, and sends last to the client as the watcher's final response.
func (g *group) endLocked(w *watcher, last *response) {
	switch {
	case w.gone:
	case last.created: // the watcher was refused
		w.answer = last
		g.answerLocked(w.stream)
	default:
		g.pushLocked(w.stream, w.id, last)
		g.removeLocked(w)
		for _, why := range [...]*errs.Error{errs.PermissionDenied, errs.UserEmpty, errs.InvalidAuthToken} { // the last two follow auth enable
			if strings.HasSuffix(last.reason, why.Error()) {
				w.stream.revoked = why
				w.stream.endIfUselessLocked()
			}
		}
	}
}

// halfClose records that a client sends no more requests on a stream.
func (g *group) halfClose(cs *clientStream) {
	g.mu.Lock()
	defer g.unlock()
	cs.halfClosed = true
	cs.endIfUselessLocked()
}

// endIfUselessLocked fails a stream that can never send an event again because of a lost permission, as a member does.
// Some clients of the gateway ignore the cancellation of a watcher.
func (cs *clientStream) endIfUselessLocked() {
	if cs.halfClosed && cs.revoked != nil && len(cs.watchers) == 0 {
		cs.end(status.Error(errs.Status(cs.revoked)))
	}
}

// removeLocked forgets a watcher.
func (g *group) removeLocked(w *watcher) {
	if w.gone {
		return
	}
	w.gone = true
	w.cancel()
	g.p.counts.watchers.Dec()
	g.p.watches.free.Add(w.interest.size())
	if w.shared != nil {
		g.detachLocked(w)
	}
	if sh := w.awaited; sh != nil { // while no member answers, the list would keep the client's connection in memory
		sh.gathered, w.awaited = without(sh.gathered, w), nil
	}
	w.stream.apart--
	delete(w.stream.watchers, w.id)
	g.progressLocked(w.stream) // a progress request may have waited for w
}

// createOverhead is the most bytes that createRequest adds to those of the keys.
const createOverhead = 64

func createRequest(i interest, id, start int64, notify bool) raw {
	var b []byte
	for number, s := range [...]string{1: i.key, 2: i.end} {
		if s != "" {
			b = protowire.AppendString(protowire.AppendTag(b, protowire.Number(number), protowire.BytesType), s)
		}
	}
	flag := func(number protowire.Number, set bool) {
		if set {
			b = appendUint(b, number, 1)
		}
	}
	b = appendUint(b, 3, uint64(start))
	flag(4, notify)
	if i.noPut {
		b = protowire.AppendVarint(protowire.AppendTag(b, 5, protowire.VarintType), uint64(etcdserverpb.WatchCreateRequest_NOPUT))
	}
	if i.noDelete {
		b = protowire.AppendVarint(protowire.AppendTag(b, 5, protowire.VarintType), uint64(etcdserverpb.WatchCreateRequest_NODELETE))
	}
	flag(6, i.prev)
	b = appendUint(b, 7, uint64(id))
	flag(8, i.fragment)
	return union(1, b)
}

func cancelRequest(id int64) raw { return union(2, appendUint(nil, 1, uint64(id))) }
func progressRequest() raw       { return union(3, nil) }

// union encodes a WatchRequest with b as the oneof field of this number.
func union(number protowire.Number, b []byte) raw {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), b)
}

// routineShared runs the shared stream, and reopens it after transient errors, until the group ends.
func (g *group) routineShared() {
	r := g.newReopener(&g.mu.creation)
	for g.ctx.Err() == nil {
		err := g.follow(r.leaderless)
		if g.ctx.Err() != nil {
			return
		}
		if err := r.retry(g.ctx, err); err != nil {
			g.p.watches.forget(g)
			g.end(err)
			return
		}
	}
}

// errHangs ends a stream whose member does not answer.
var errHangs = status.Error(codes.Unavailable, "the member does not answer")
