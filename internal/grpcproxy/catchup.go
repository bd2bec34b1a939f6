package grpcproxy

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// quiet is the time without a response after which a watcher counts as caught up.
const quiet = 100 * time.Millisecond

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

// routineCatchUp runs until the watcher has ended or caught up. A watcher that has caught up joins a shared watch.
func (w *watcher) routineCatchUp(ctx context.Context) {
	cs, g := w.stream, w.stream.g
	if !cs.room(budget / 2) {
		return
	}
	select {
	case cs.slots <- struct{}{}:
		defer func() { <-cs.slots }()
	case <-ctx.Done():
		return
	}
	creation := newAnswerLimit(createPatience)
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		err := w.follow(ctx, &creation)
		if errors.Is(err, errHangs) {
			creation.exceeded()
		}
		g.mu.Lock()
		open := w.open
		if !w.gone && errors.Is(err, errCaughtUp) {
			g.gatherLocked(w)
		}
		g.unlock()
		switch {
		case err == nil, errors.Is(err, errCaughtUp), ctx.Err() != nil:
			return
		case open:
			cs.end(errBroken)
			return
		case !g.mayGoOn(err):
			cs.end(err)
			return
		}
		sleep(ctx, pause)
	}
}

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
	next := w.next
	g.mu.Unlock()
	if err := up.SendMsg(createRequest(w.interest, 1, next, w.notify)); err != nil {
		return up.RecvMsg(new(raw))
	}
	silent := creation.begin(func() { cancel(errHangs) })
	defer silent.Stop()
	creation.wait()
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
		r, ok := parseResponse(message, space(g.p.config.Namespace))
		if !ok {
			return status.Error(codes.Unavailable, "malformed response of a watch")
		}
		g.p.sawRevision(r.header.revision)
		silent.Stop()
		if ended, err := w.receive(&r); ended || err != nil {
			return err
		}
		complete = !r.fragment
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

// receive handles a response of the watcher's own stream. It blocks until the client has room for events.
func (w *watcher) receive(r *response) (ended bool, err error) {
	g := w.stream.g
	for {
		if len(r.events) > 0 && !w.stream.room(budget/2) {
			return true, nil
		}
		g.mu.Lock()
		taken := g.takeLocked(w, r)
		ended = w.gone || r.canceled || w.answer != nil && !w.announced
		near := !ended && len(r.events) > 0 && !r.fragment && g.nearLocked(w)
		g.unlock()
		switch {
		case ended:
			return true, nil
		case taken && near:
			return false, errCaughtUp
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
		room := budget
		if w.open {
			room = 1 << 62
		}
		if !g.offerLocked(w.stream, w.id, r.body(), room) {
			return false
		}
		if w.open = r.fragment; !w.open {
			w.next = r.last() + 1
		}
	}
	return true
}
