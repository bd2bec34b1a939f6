package grpcproxy

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
)

// quiet is the time without a response after which a watcher counts as caught up.
const quiet = 100 * time.Millisecond

// turnTime is how long a watcher keeps its slot if other watchers wait for one. It is long because the events that gRPC
// has buffered are dropped with the slot, and the member must send them again.
const turnTime = 10 * time.Second

// turn is the state of a watcher's own stream.
type turn struct {
	target  int64     // the member's revision when it created the watch
	began   time.Time // when the member created the watch
	stalled time.Time // when the last wait for the client ended
	asked   bool      // progress was requested
}

// askProgress requests progress, once per turn. If the rest of the history has no events for the watcher, the answer
// frees the slot before quiet has passed.
func (t *turn) askProgress(up grpc.ClientStream) {
	if !t.asked {
		t.asked = true
		_ = up.SendMsg(progressRequest()) // RecvMsg reports the error
	}
}

// upstreamBatch is the number of revisions after which an upstream member splits the history. Each part has the
// member's current revision in its header.
const upstreamBatch = 1000

// needsProgress reports whether to call askProgress after a response that has not ended the turn. contended means that
// other watchers wait for a slot. They would wait for quiet behind each watcher that has only old events.
func (t *turn) needsProgress(r *response, contended bool) bool {
	last := len(r.events) < upstreamBatch
	return len(r.events) > 0 && (r.header.revision < t.target || contended && last)
}

// outcome is called with the header revision of a complete response with events or progress. It returns errCaughtUp,
// errTurnOver, or nil if the stream goes on. contended means that other watchers wait for a slot.
//
// Being near is not enough: a few revisions can exceed the client's budget, and a shared watch does not wait for the client.
// After a recent stall, more events are probably buffered.
func (t *turn) outcome(revision int64, near, contended bool) error {
	switch {
	case near && revision >= t.target && (contended || time.Since(t.stalled) >= quiet):
		return errCaughtUp
	case contended && time.Since(t.began) >= turnTime:
		return errTurnOver
	}
	return nil
}

// catchUpLocked lets a watcher read past events on a stream of its own. Flow control on that stream limits the member
// to the pace of the client.
func (g *group) catchUpLocked(w *watcher) {
	ctx, cancel := context.WithCancel(w.stream.ctx)
	w.cancel = cancel
	g.p.tasks.Go(func() {
		defer cancel()
		w.routineCatchUp(ctx)
	})
}

// routineCatchUp runs until the watcher has ended, has caught up, or has used up its turn. A watcher that has caught up
// joins a shared watch.
func (w *watcher) routineCatchUp(ctx context.Context) {
	cs, g := w.stream, w.stream.g
	if !cs.room(budget/2) || !cs.acquireSlot(ctx) {
		return
	}
	defer func() { <-cs.slots }()
	creation := newAnswerLimit(createPatience)
	for r := g.newReopener(&creation); ; {
		err := w.follow(ctx, &creation)
		if errors.Is(err, errHangs) {
			creation.exceeded()
		}
		g.mu.Lock()
		switch {
		case w.gone:
		case errors.Is(err, errCaughtUp):
			g.gatherLocked(w)
		case errors.Is(err, errTurnOver):
			g.catchUpLocked(w)
		}
		g.unlock()
		if err == nil || errors.Is(err, errCaughtUp) || errors.Is(err, errTurnOver) || ctx.Err() != nil {
			return
		}
		if err := r.retry(ctx, err); err != nil {
			cs.end(err)
			return
		}
	}
}

// acquireSlot blocks until a slot is free. It returns false if ctx ends first.
func (cs *clientStream) acquireSlot(ctx context.Context) bool {
	cs.queued.Add(1)
	defer cs.queued.Add(-1)
	select {
	case cs.slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// errTurnOver is returned by follow if the watcher must release its slot and wait for another one.
var errTurnOver = errors.New("turn is over")

// errCaughtUp is returned by follow if a shared watch can take over.
var errCaughtUp = errors.New("caught up")

// follow watches from w.next on a stream of its own. It returns nil if the watcher has ended or is parked.
func (w *watcher) follow(ctx context.Context, creation *answerLimit) error {
	g := w.stream.g
	ctx, cancel := context.WithCancelCause(outgoing(ctx, g.from))
	defer cancel(nil)
	up, err := creation.open(ctx, g.p, watchPath, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	g.mu.Lock()
	next, overflowed := w.next, w.overflowed
	g.mu.Unlock()
	if err := up.SendMsg(createRequest(w.interest, 1, next, w.notify)); err != nil {
		return up.RecvMsg(new(raw))
	}
	silent := creation.begin(func() { cancel(errHangs) })
	defer silent.Stop()
	creation.wait()
	var t turn
	// An upstream member may answer before the old events. A watcher that has overflowed would then overflow again.
	// A negative revision would reach a shared watch before that member cancels the watcher.
	if !overflowed && next > 0 && w.stream.queued.Load() > 0 {
		t.askProgress(up)
	}
	j := joiner{space: space(g.p.config.Namespace)}
	for complete := false; ; { // complete: the last message has ended a response
		var message raw
		if complete {
			err = receiveUnlessQuiet(up, &message, cancel)
		} else {
			err = up.RecvMsg(&message)
		}
		if err != nil {
			if errors.Is(context.Cause(ctx), errHangs) {
				return errHangs
			}
			return err
		}
		r, err := j.add(message)
		if err != nil {
			return err
		}
		g.p.sawRevision(r.header.revision)
		silent.Stop()
		creation.heard = true
		if complete = !r.fragment; !complete {
			continue
		}
		if ended, err := w.receive(&r, &t); ended || err != nil {
			return err
		}
		if t.needsProgress(&r, w.stream.queued.Load() > 0) {
			t.askProgress(up)
		}
	}
}

// receiveUnlessQuiet receives a message. If that takes longer than quiet, it cancels the stream and returns errCaughtUp. It does
// so even if a message arrives at that moment, because that may be a fragment, and the rest would never come.
func receiveUnlessQuiet(up grpc.ClientStream, message *raw, cancel context.CancelCauseFunc) error {
	timer := time.AfterFunc(quiet, func() { cancel(nil) })
	err := up.RecvMsg(message)
	if !timer.Stop() {
		return errCaughtUp
	}
	return err
}

// receive handles a complete response of the watcher's own stream. It blocks until the client has room for events.
func (w *watcher) receive(r *response, t *turn) (ended bool, err error) {
	cs, g := w.stream, w.stream.g
	if r.created {
		t.target, t.began = r.header.revision, time.Now()
	} else if r.id == refusedID { // the answer to turn.askProgress
		return false, t.outcome(r.header.revision, true, cs.queued.Load() > 0)
	}
	for {
		if len(r.events) > 0 && !cs.rpc.Writable(budget/2, func() {}) {
			if !cs.room(budget / 2) {
				return true, nil
			}
			t.stalled = time.Now()
		}
		g.mu.Lock()
		taken := g.takeLocked(w, r)
		ended = w.gone || r.canceled || w.answer != nil && !w.announced
		near := g.nearLocked(w)
		g.unlock()
		switch {
		case ended:
			return true, nil
		case taken && len(r.events) > 0:
			return false, t.outcome(r.header.revision, near, cs.queued.Load() > 0)
		case taken:
			return false, nil
		}
	}
}

// takeLocked passes a response of a watcher's own stream to the client. It returns false if the client's stream has no
// room for the response's events.
func (g *group) takeLocked(w *watcher, r *response) bool {
	switch {
	case w.gone:
	case r.created && r.canceled && w.announced: // it was accepted before, so let the client reconnect, possibly with a new token
		w.stream.end(errBroken) // w stays in the stream, so that the stream gets no progress response
	case r.canceled:
		g.endLocked(w, r)
	case r.created:
		g.announceLocked(w, r.header)
	case len(r.events) == 0:
		if w.notify {
			g.notifyLocked(w, r)
		}
	default:
		if !g.offerLocked(w.stream, w.id, budget, r.bodies()...) {
			return false
		}
		w.next = r.last() + 1
	}
	return true
}
