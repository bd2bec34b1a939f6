package grpcproxy

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// shared is a watch at the member with any number of watchers. It is guarded by group.mu.
//
// Several watches of one interest may exist for a while, because a watcher cannot join a watch that has already
// delivered an event that it needs. Two watches are merged when their last delivered event is the same.
type shared struct {
	kind
	id      int64
	start   int64 // the start revision; 0 for the current one
	created bool
	begun   int64 // the member's revision when it last created the watch
	dead    bool  // it was cancelled, by the proxy or the member, or the member refused it

	last    int64 // the revision of the last delivered event; initially the start revision minus 1
	reached int64 // all events up to this revision were delivered; progress responses raise it, too
	events  bool  // last is the revision of an event

	progressed bool // a watcher got a requested progress response since the member last created the watch

	gathered []*watcher // watchers that wait for the member to create the watch
	watchers []*watcher
}

// gatherLocked adds a watcher to the next create request of its kind. When the member has accepted the request, the
// watcher joins a shared watch.
func (g *group) gatherLocked(w *watcher) {
	k := kind{w.interest, w.next == 0}
	next := g.mu.gathering[k]
	if next == nil {
		next = &shared{kind: k}
		g.mu.gathering[k] = next
	}
	w.awaited, w.at = next, len(next.gathered)
	next.gathered = append(next.gathered, w)
	g.requestLocked(k)
}

// takeGathered removes and returns the gathered watchers.
func (sh *shared) takeGathered() (all []*watcher) {
	all, sh.gathered = sh.gathered, nil
	for _, w := range all {
		w.awaited = nil
	}
	return all
}

// without removes w from a list that has it at index w.at. The last watcher takes its place.
func without(list []*watcher, w *watcher) []*watcher {
	end := len(list) - 1
	list[w.at] = list[end]
	list[w.at].at = w.at
	list[end] = nil
	return list[:end]
}

// requestLocked sends a create request for the gathered watchers, unless a request of the same kind is still pending.
func (g *group) requestLocked(k kind) {
	sh := g.mu.gathering[k]
	if sh == nil || g.mu.busy[k] != nil {
		return
	}
	delete(g.mu.gathering, k)
	if len(sh.gathered) == 0 {
		return
	}
	for _, w := range sh.gathered {
		if sh.start == 0 || w.next < sh.start {
			sh.start = w.next
		}
	}
	if seen := g.p.seen.Load(); seen > 0 {
		// While a watch begins in the future, the member reports no progress on the stream, which other clients share.
		sh.start = min(sh.start, seen+1)
	}
	g.mu.lastID++
	sh.id = g.mu.lastID
	g.mu.byID[sh.id], g.mu.busy[k] = sh, sh
	g.sendCreateLocked(sh)
	g.start.Do(func() { g.p.tasks.Go(g.routineShared) })
}

func (g *group) sendCreateLocked(sh *shared) {
	if len(g.mu.creating) == 0 {
		g.mu.creation.wait()
	}
	g.mu.creating = append(g.mu.creating, sh)
	g.out.put(createRequest(sh.interest, sh.id, sh.start, true))
}

// dropLocked cancels a watch that has no watchers any more.
func (g *group) dropLocked(sh *shared) {
	sh.dead = true
	g.out.put(cancelRequest(sh.id))
	g.forgetLocked(sh)
}

// forgetLocked keeps further watchers from joining sh.
func (g *group) forgetLocked(sh *shared) {
	rest := slices.DeleteFunc(g.mu.shared[sh.interest], func(o *shared) bool { return o == sh })
	if len(rest) == 0 {
		delete(g.mu.shared, sh.interest)
	} else {
		g.mu.shared[sh.interest] = rest
	}
}

func (g *group) attachLocked(w *watcher, sh *shared) {
	w.shared, w.at = sh, len(sh.watchers)
	sh.watchers = append(sh.watchers, w)
	w.stream.apart--
	g.progressLocked(w.stream)
}

// detachLocked removes a watcher from its shared watch, and cancels the watch if no watcher is left.
func (g *group) detachLocked(w *watcher) {
	sh := w.shared
	sh.watchers, w.shared = without(sh.watchers, w), nil
	w.stream.apart++
	if len(sh.watchers) == 0 && !sh.dead {
		g.dropLocked(sh)
	}
}

// leaderlessTime is the lifetime of a shared stream that was opened without requiring a leader.
const leaderlessTime = 10 * time.Second

// follow opens the shared stream, recreates the watches on it, and distributes their responses.
//
// A partitioned member delivers no events. Once the proxy has had several endpoints, the stream therefore requires a leader, so that
// such a member ends it. leaderless lifts that requirement when no member has had a leader for a while. The stream
// can then at least deliver past events. A stream to the only endpoint ends when the proxy gets more endpoints.
func (g *group) follow(leaderless bool) (err error) {
	ctx, end := context.WithCancelCause(g.ctx)
	cancel := func() { end(nil) }
	if g.p.alone.Err() == nil {
		stop := context.AfterFunc(g.p.alone, cancel)
		defer func() {
			if !stop() {
				err = errMoreEndpoints
			}
		}()
	} else if !leaderless {
		ctx = requireLeader(ctx)
	}
	up, err := g.mu.creation.open(ctx, g.p, watchPath, grpc.WaitForReady(true))
	if err != nil {
		cancel()
		return err
	}
	g.mu.Lock()
	silent := g.mu.creation.begin(func() { end(errHangs) })
	g.mu.Unlock()
	defer silent.Stop()
	if leaderless {
		defer time.AfterFunc(leaderlessTime, func() { end(errHangs) }).Stop()
	}
	g.resume()
	var sending sync.WaitGroup
	sending.Go(func() { g.out.run(ctx, up) })
	defer sending.Wait()
	defer cancel()
	for j := (joiner{space: space(g.p.config.Namespace)}); ; {
		var message raw
		if err := up.RecvMsg(&message); err != nil {
			if errors.Is(context.Cause(ctx), errHangs) {
				g.mu.Lock()
				defer g.mu.Unlock()
				g.mu.creation.exceeded()
				if len(g.mu.creating) > 0 { // otherwise leaderlessTime has passed
					g.mu.creation.hold()
				}
				return errHangs
			}
			return err
		}
		r, err := j.add(message)
		if err != nil {
			return err
		}
		g.p.sawRevision(r.header.revision)
		if err := g.receive(&r); err != nil {
			return err
		}
	}
}

// errMoreEndpoints ends a shared stream so that the next one requires a leader.
var errMoreEndpoints = status.Error(codes.Unavailable, "the proxy has more endpoints now")

// errBroken ends a client's stream if the member refuses to resume a watch, or if the cluster was restored. The client
// then resumes after the last events that it has.
var errBroken = status.Error(codes.Unavailable, "etcdserver: a watch was interrupted")

// resume creates all watches on a new stream. Each starts after the last revision that it has delivered.
func (g *group) resume() {
	g.mu.Lock()
	defer g.unlock()
	g.out.take()
	g.mu.creating = nil
	ids := make([]int64, 0, len(g.mu.byID))
	for id := range g.mu.byID {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		sh := g.mu.byID[id]
		if sh.dead {
			delete(g.mu.byID, id)
			continue
		}
		if sh.created {
			sh.start = sh.reached + 1
		}
		g.sendCreateLocked(sh)
	}
	g.askAgainLocked()
}

// receive handles a response of the shared stream.
func (g *group) receive(r *response) error {
	g.mu.Lock()
	defer g.unlock()
	g.mu.header = r.header
	if len(r.events) > 0 && len(g.mu.creating) > 0 {
		g.mu.creation.postpone()
	}
	sh := g.mu.byID[r.id]
	switch {
	case r.fragment: // its events come again with the last fragment
	case r.created:
		if len(g.mu.creating) == 0 || !r.canceled && sh != g.mu.creating[0] {
			return status.Error(codes.Unavailable, "unexpected response of a watch")
		}
		sh = g.mu.creating[0]
		g.mu.creating = g.mu.creating[1:]
		g.mu.creation.answered(len(g.mu.creating) > 0)
		if g.mu.busy[sh.kind] == sh {
			delete(g.mu.busy, sh.kind)
		}
		if r.canceled {
			g.refusedLocked(sh, r)
		} else {
			g.createdLocked(sh, r)
		}
		g.requestLocked(sh.kind)
	case r.id == refusedID:
		g.progressedLocked(r)
	case sh == nil:
	case r.canceled:
		delete(g.mu.byID, sh.id)
		if r.compacted != 0 { // the member keeps the ID until it is canceled
			g.out.put(cancelRequest(sh.id))
		}
		if !sh.dead {
			sh.dead = true
			g.forgetLocked(sh)
			for _, w := range slices.Clone(sh.watchers) {
				g.canceledLocked(w, r)
			}
		}
	case sh.dead:
	case len(r.events) == 0:
		sh.reached = max(sh.reached, r.header.revision)
		for _, w := range sh.watchers {
			if w.notify && w.next <= r.header.revision+1 {
				g.notifyLocked(w, r)
			}
		}
	default:
		g.handOutLocked(sh, r)
	}
	return nil
}

// canceledLocked ends a watcher after the member has canceled its shared watch. If the cause is a compaction of
// revisions that only other watchers needed, the watcher moves to another watch instead.
func (g *group) canceledLocked(w *watcher, r *response) {
	if w.shared.progressed {
		// If the watch had really passed the compacted revision, the member would not cancel it.
		// An upstream member may report progress before the old events.
		w.progress = 0
	}
	next := max(w.next, w.shared.reached+1, w.progress+1)
	if r.compacted == 0 || next < r.compacted {
		g.endLocked(w, r)
		return
	}
	w.next = next
	g.detachLocked(w)
	g.enterLocked(w)
}

// refusedLocked ends the watchers of a watch that the member has refused.
func (g *group) refusedLocked(sh *shared, r *response) {
	delete(g.mu.byID, sh.id)
	sh.dead = true
	g.forgetLocked(sh)
	for _, w := range sh.takeGathered() {
		if w.announced { // it was accepted before, so let the client reconnect, possibly with a new token
			w.stream.end(errBroken)
		} else {
			g.endLocked(w, r)
		}
	}
	for _, w := range sh.watchers {
		w.stream.end(errBroken)
	}
}

// createdLocked lets the gathered watchers join the new watch, or an older one with all events that they need.
// If none has joined the new one, it is cancelled.
func (g *group) createdLocked(sh *shared, r *response) {
	sh.begun, sh.progressed = r.header.revision, false
	if sh.created || sh.dead {
		return // it was resumed, or is not needed any more
	}
	sh.created = true
	if sh.last = r.header.revision; sh.start > 0 {
		sh.last = sh.start - 1
	}
	sh.reached = sh.last
	others := g.mu.shared[sh.interest]
	g.mu.shared[sh.interest] = append(others[:len(others):len(others)], sh)
	for _, w := range sh.takeGathered() {
		if w.gone {
			continue
		}
		if w.next == 0 {
			w.next = r.header.revision + 1
		}
		join := sh
		if i := slices.IndexFunc(others, func(o *shared) bool { return o.serves(w.next) }); i >= 0 {
			join = others[i]
		}
		if g.announceLocked(w, r.header) {
			g.attachLocked(w, join)
		}
	}
	if len(sh.watchers) == 0 {
		g.dropLocked(sh)
	}
}

// serves reports whether sh can still deliver all events from a revision on. After a restore of the cluster, a resumed
// watch may start far above both its last event and the member's revision.
func (sh *shared) serves(from int64) bool { return sh.last < from && sh.start <= from }

// handOutLocked gives events to all watchers of a watch. If a client does not read fast enough, its watcher lags, and
// catches up by itself later.
func (g *group) handOutLocked(sh *shared, r *response) {
	bodies := r.bodies()
	var lagging []*watcher
	for _, w := range sh.watchers {
		own := bodies
		if r.first() < w.next {
			cut := r.from(w.next)
			if len(cut.events) == 0 {
				continue
			}
			own = cut.bodies()
		}
		if !g.offerLocked(w.stream, w.id, budget, own...) {
			lagging = append(lagging, w)
		}
	}
	g.p.counts.events.Add(float64(len(r.events) * max(len(sh.watchers)-1, 0)))
	sh.last, sh.events = r.last(), true
	sh.reached = max(sh.reached, sh.last)
	for _, w := range lagging {
		w.overflowed = true
		w.next = max(w.next, r.first()) // the revisions between the last events and these may be compacted
		g.detachLocked(w)
		g.catchUpLocked(w)
	}
	if !sh.dead {
		g.uniteLocked(sh)
	}
}

// uniteLocked moves the watchers of other watches with the same last event to this one.
func (g *group) uniteLocked(sh *shared) {
	if len(g.mu.shared[sh.interest]) < 2 {
		return
	}
	for _, o := range slices.Clone(g.mu.shared[sh.interest]) {
		if o == sh || !o.events || o.last != sh.last {
			continue
		}
		for _, w := range o.watchers {
			w.shared, w.at = sh, len(sh.watchers)
			w.next = max(w.next, o.reached+1) // earlier revisions may be compacted when sh is resumed
			sh.watchers = append(sh.watchers, w)
		}
		o.watchers = nil
		g.dropLocked(o)
	}
}
