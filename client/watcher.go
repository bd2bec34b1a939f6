package client

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
)

// Limits of the bytes of unread responses. The response that exceeds them is still queued, and its watch is then canceled
// at the member until the queue has drained.
const (
	// maxUnread applies to each watch.
	maxUnread = 256 << 10
	// maxBorrowed is what the resumed watches of a client may queue together beyond maxUnread. Each cancellation discards the
	// responses in transit, and grpc-go allows 16 MiB of them. With maxUnread alone, a slow reader would download each event many times.
	// A watch queues no more than it leaves unused, so that a reader that has stopped does not keep all of it.
	maxBorrowed = 32 << 20
)

// createOverhead is the most bytes that a later start revision and the enclosing message add to a create request.
const createOverhead = 16

// watcher is one watch. Its fields below out are guarded by watches.mu.
type watcher struct {
	c       *Client
	ctx     context.Context
	request *etcdserverpb.WatchCreateRequest
	notify  bool // deliver a response when it is created
	out     chan WatchResponse

	ended   bool         // nothing is added to the queue any more
	forget  func() bool  // stops the context.AfterFunc on ctx
	stream  *watchStream // nil if ended
	id      int64        // the watch ID on the stream; valid while open is set
	open    bool         // the member has created it on the present stream
	created int64        // the revision at which the member created it
	stale   bool         // a progress request was pending when the create request was sent
	owed    bool         // progress was requested, and the watch has not got the answer
	early   bool         // owed was set when the member created the watch, and no answer has come since
	next    int64        // the first revision that was not delivered; 0 while that is not known
	shown   bool         // the Created response was delivered
	parts   []*Event     // events of the fragments received so far

	queue    []WatchResponse // responses behind the one in out
	unread   int             // bytes in queue
	draining bool            // routineDrain runs, and is the only one to send to out and to close it
	lagging  bool            // the queue overflowed; the watch is canceled at the member until it drains
	resumed  bool            // the reader has drained a queue that overflowed, so the watch may use maxBorrowed
}

func (c *Client) watch(ctx context.Context, r *etcdserverpb.WatchCreateRequest, notify bool) WatchChan {
	w := &watcher{c: c, ctx: ctx, request: c.enter(r).(*etcdserverpb.WatchCreateRequest), notify: notify, out: make(chan WatchResponse, 1), next: r.StartRevision}
	if size := w.request.SizeVT() + createOverhead; size > c.config.MaxCallSendMsgSize { // gRPC would end the shared stream
		return refusedWatch(status.Errorf(codes.ResourceExhausted, "client: the watch request of %d bytes exceeds MaxCallSendMsgSize", size))
	}
	c.watches.mu.Lock()
	defer c.watches.mu.Unlock()
	s := c.watches.streamForLocked(w)
	if s == nil {
		return refusedWatch(ErrClosed)
	}
	s.addLocked(w)
	w.forget = context.AfterFunc(ctx, w.cancel)
	return w.out
}

// cancel ends the watch when its context has ended.
func (w *watcher) cancel() {
	w.c.watches.mu.Lock()
	defer w.c.watches.mu.Unlock()
	if w.ended {
		return
	}
	w.ended = true
	w.stream.removeLocked(w)
	if !w.draining {
		close(w.out)
	}
}

// isStale reports whether a stream-wide progress response may answer a request that predates this watch, and so does
// not cover its events. A member of upstream's etcd may send such a response after it has created the watch. The
// response's revision is then at most w.created. isStale clears w.stale.
func (w *watcher) isStale(revision int64) bool {
	late := w.stale && revision <= w.created && revision >= w.next
	w.stale = false
	return late
}

// takeProgressLocked processes the answer to a progress request. A member of etcd 3.4 answers at once, even if a watch still lacks old
// events. That is likely if the request directly follows the creation of the watch, so the watch does not resume after such an answer.
func (w *watcher) takeProgressLocked(header *etcdserverpb.ResponseHeader) {
	if !w.early || w.next > w.created {
		w.next = max(w.next, header.GetRevision()+1)
	}
	w.owed, w.early = false, false
	w.deliverLocked(WatchResponse{Header: header})
}

// takeLocked processes a response of the server for this watch. An error ends the whole gRPC stream.
func (w *watcher) takeLocked(res *etcdserverpb.WatchResponse) error {
	switch {
	case res.Canceled:
		err := canceledBy(res)
		if tokenRefused(err) || w.c.auth.renewable() && needsLogin(w.stream.token, err) {
			return err // the token belongs to the stream, so the stream must be reopened
		}
		// After a compaction the member keeps the ID until the client cancels it.
		w.open = w.open && res.CompactRevision != 0
		w.endLocked(lastResponse(err))
	case res.Created:
		if w.next == 0 {
			w.next = res.Header.GetRevision() + 1
		}
		if w.notify && !w.shown {
			w.shown = true
			w.deliverLocked(WatchResponse{Header: res.Header, Created: true})
		}
	case len(res.Events) == 0:
		// A progress notification: all events up to its revision were delivered. Watches with a later start revision get one
		// too, so next must not decrease.
		w.next = max(w.next, res.Header.GetRevision()+1)
		w.deliverLocked(WatchResponse{Header: res.Header})
	default:
		w.c.leaveEvents(res.Events)
		w.parts = append(w.parts, res.Events...)
		if res.Fragment {
			return nil // wait for the last fragment: the stream may break in the middle of a revision
		}
		events := w.parts
		w.parts, w.next = nil, events[len(events)-1].Kv.GetModRevision()+1
		w.c.order.note(w.next - 1)
		w.deliverLocked(WatchResponse{Header: res.Header, Events: events})
	}
	return nil
}

// isOver reports whether the context has ended or the client was closed. The watch then ends a moment later.
func (w *watcher) isOver() bool { return w.ctx.Err() != nil || w.c.isClosed() }

// deliverLocked passes a response to the reader, or queues it.
func (w *watcher) deliverLocked(res WatchResponse) {
	if w.isOver() {
		return // the queue may have been discarded, so res would follow a gap
	}
	if !w.draining {
		select {
		case w.out <- res:
			return
		default:
		}
		if !w.c.tasks.Go(w.routineDrain) {
			return // the client was closed, which ends the stream next
		}
		w.draining = true
	}
	w.enqueueLocked(res)
	mayBorrow := w.resumed && w.unread <= maxBorrowed-w.c.watches.mu.borrowed
	if w.unread > maxUnread && !mayBorrow && w.open {
		w.lagging = true
		w.stream.closeLocked(w)
	}
}

func (w *watcher) enqueueLocked(res WatchResponse) {
	w.queue = append(w.queue, res)
	w.setUnreadLocked(w.unread + size(&res))
}

// setUnreadLocked sets w.unread, and updates the client's count of borrowed bytes.
func (w *watcher) setUnreadLocked(bytes int) {
	if w.resumed {
		w.c.watches.mu.borrowed += max(bytes, maxUnread) - max(w.unread, maxUnread)
	}
	w.unread = bytes
}

// size returns about how many bytes a response takes.
func size(res *WatchResponse) int {
	const message = 100
	n := message
	for _, e := range res.Events {
		n += 2*message + len(e.Kv.GetKey()) + len(e.Kv.GetValue()) + len(e.PrevKv.GetKey()) + len(e.PrevKv.GetValue())
	}
	return n
}

// routineDrain sends the queue to the reader, and ends when it is empty.
func (w *watcher) routineDrain() {
	for {
		res, ok := w.dequeue()
		if !ok {
			return
		}
		select {
		case w.out <- res:
		case <-w.ctx.Done(): // dequeue ends the watch
		case <-w.c.closed:
		}
	}
}

// dequeue returns the next response. If there is none, it ends the drain.
func (w *watcher) dequeue() (res WatchResponse, ok bool) {
	w.c.watches.mu.Lock()
	defer w.c.watches.mu.Unlock()
	over := w.isOver()
	if len(w.queue) > 0 && !over {
		res, w.queue[0] = w.queue[0], WatchResponse{} // the array must not keep the events alive
		w.queue = w.queue[1:]
		w.setUnreadLocked(w.unread - size(&res))
		return res, true
	}
	w.queue, w.draining = nil, false
	w.setUnreadLocked(0)
	switch {
	case w.ended && w.ctx.Err() == nil && over:
		w.closeWithLocked(WatchResponse{Canceled: true, err: ErrClosed})
	case w.ended:
		close(w.out)
	case w.lagging && !over:
		w.lagging, w.resumed = false, true
		w.stream.openLocked(w)
		w.stream.repeatProgressLocked(w)
	}
	return res, false // if over is set, cancel or the stream ends the watch
}

// endLocked ends the watch with a last response.
func (w *watcher) endLocked(last WatchResponse) {
	if w.ended {
		return
	}
	w.ended = true
	w.stream.removeLocked(w)
	w.forget()
	if w.draining {
		w.enqueueLocked(last)
		return
	}
	select {
	case w.out <- last:
		close(w.out)
		return
	default:
	}
	w.enqueueLocked(last)
	if w.draining = !w.c.isClosed() && w.c.tasks.Go(w.routineDrain); !w.draining {
		w.closeWithLocked(last)
	}
}

// closeWithLocked closes the channel after a last response. It is called when the client is closed. The reader
// may have stopped by then, so the last response replaces the one in the channel.
func (w *watcher) closeWithLocked(last WatchResponse) {
	select {
	case <-w.out:
	default:
	}
	w.out <- last // there is room, since the caller is the only one to send
	close(w.out)
}
