package grpcproxy

import "time"

// progress has the progress requests of a group. It is guarded by group.mu.
//
// For each request the member visits all watches of the shared stream. So the clients share requests: one is sent at a time.
type progress struct {
	waiting map[*clientStream]struct{} // the streams that wait for a response
	sent    bool                       // a request is unanswered
	due     bool                       // a stream has needed a request since then
	timer   *time.Timer                // repeats the request; may be nil
}

// has reports whether a stream waits for a response.
func (p *progress) has(cs *clientStream) bool {
	_, ok := p.waiting[cs]
	return ok
}

// askProgress handles a request for progress. The client gets a response when all watchers of its stream have their
// events up to the revision of the response. A request never delays the response to an earlier one.
func (g *group) askProgress(cs *clientStream) {
	g.mu.Lock()
	defer g.unlock()
	if len(cs.watchers) > 0 {
		if cs.askedLast = g.p.seen.Load(); !g.mu.progress.has(cs) {
			g.mu.progress.waiting[cs], cs.askedAt = struct{}{}, cs.askedLast
		}
		g.progressLocked(cs)
	}
}

// progressAgain is the delay before a progress request is repeated. A member ignores such a request while a watcher
// lags.
const progressAgain = 200 * time.Millisecond

// progressLocked asks the member for progress if cs waits for a progress response and all its watchers are attached
// to shared watches. The request is repeated after progressAgain if a stream still waits.
func (g *group) progressLocked(cs *clientStream) {
	p := &g.mu.progress
	if !p.has(cs) || cs.apart > 0 || len(cs.watchers) == 0 {
		return
	}
	if p.sent {
		p.due = true
		return
	}
	p.sent = true
	g.out.put(progressRequest())
	if p.timer == nil {
		p.timer = time.AfterFunc(progressAgain, func() {
			g.mu.Lock()
			defer g.unlock()
			if p.timer = nil; g.ctx.Err() == nil {
				g.askAgainLocked()
			}
		})
	}
}

// askAgainLocked sends a request if a stream needs one, whether or not the last request was answered.
func (g *group) askAgainLocked() {
	p := &g.mu.progress
	p.sent, p.due = false, false
	for cs := range p.waiting {
		if g.progressLocked(cs); p.sent {
			return
		}
	}
}

// begins returns the highest watcher.next of the stream's watchers.
func (cs *clientStream) begins() (revision int64) {
	for _, w := range cs.watchers {
		revision = max(revision, w.next)
	}
	return revision
}

// progressedLocked forwards a progress response to the streams that wait for one. As in upstream's etcd, a stream gets
// none if one of its watchers starts at a future revision.
func (g *group) progressedLocked(r *response) {
	p := &g.mu.progress
	for cs := range p.waiting {
		switch {
		case cs.apart > 0:
		case r.header.revision < max(cs.askedAt, min(cs.begins()-1, g.p.seen.Load())):
			// The response answers an earlier request, or the member lags. The request is repeated after progressAgain.
		case cs.begins() > r.header.revision+1: // the client would resume from this revision, before its start revision
			delete(p.waiting, cs)
		default:
			if cs.askedAt = cs.askedLast; r.header.revision >= cs.askedLast {
				delete(p.waiting, cs)
			}
			g.pushLocked(cs, refusedID, r)
			for _, w := range cs.watchers {
				// An upstream member may send the answer to an earlier request before the old events of a new watch.
				if r.header.revision > w.shared.begun {
					w.progress, w.shared.progressed = r.header.revision, true
				}
			}
		}
	}
	if p.sent = false; p.due {
		g.askAgainLocked()
	}
}
