package grpcproxy

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

// watches serves Watch.Watch.
type watches struct {
	p *Proxy
	// free is the memory for further watchers, in bytes. A member sees only the shared watches, so its own limit does not apply.
	free atomic.Int64

	mu struct {
		sync.Mutex
		groups map[identity]*group
		ended  error // the reason, if all streams must end
	}
}

func newWatches(p *Proxy) *watches {
	w := &watches{p: p}
	w.free.Store(allWatchers)
	w.mu.groups = map[identity]*group{}
	return w
}

// end ends all streams with an error, and refuses new ones.
func (ws *watches) end(why error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.mu.ended = status.Error(errs.Status(why))
	for _, g := range ws.mu.groups {
		g.end(ws.mu.ended)
	}
}

// interrupt ends all streams with errBroken. Their clients resume them in new groups.
func (ws *watches) interrupt() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, g := range ws.mu.groups {
		g.end(errBroken)
	}
	clear(ws.mu.groups)
}

// join returns the group of an identity. leave must follow.
func (ws *watches) join(from *origin) (*group, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.mu.ended != nil {
		return nil, ws.mu.ended
	}
	g := ws.mu.groups[from.identity]
	if g == nil {
		g = newGroup(ws.p, from)
		ws.mu.groups[from.identity] = g
	}
	g.users++
	return g, nil
}

func (ws *watches) leave(g *group) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if g.users--; g.users == 0 {
		g.cancel()
		ws.forgetLocked(g)
	}
}

// forget removes a group, so that the next stream of its identity begins a new one.
func (ws *watches) forget(g *group) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.forgetLocked(g)
}

func (ws *watches) forgetLocked(g *group) {
	if ws.mu.groups[g.from.identity] == g {
		delete(ws.mu.groups, g.from.identity)
	}
}

const (
	// budget limits the bytes of events and progress notifications queued on a client's stream. If its events do not
	// fit, a watcher lags and catches up later. A response of any size is accepted if at most half of the budget is used.
	// Only its first fragment must fit. controlBytes is extra room for answers to the client's requests. As long as
	// the backlog exceeds the sum of both, no request is read.
	budget, controlBytes = 256 << 10, 64 << 10
	// mostCatchUps is how many watchers of a client's stream catch up at once. Each has a stream of
	// its own to the member.
	mostCatchUps = 16
	// allWatchers limits the bytes of all watchers. Each counts as watcherOverhead and its keys.
	allWatchers, watcherOverhead = 1 << 30, 512
)

// clientStream is a client's stream of watchers.
type clientStream struct {
	g      *group
	rpc    *rpc.Stream
	ctx    context.Context
	slots  chan struct{} // has an element for each watcher that catches up
	queued atomic.Int64  // number of watchers that wait for a slot
	once   sync.Once
	ended  chan struct{} // closed by end
	why    error

	// All below is guarded by group.mu.
	watchers   map[int64]*watcher
	nextID     int64
	order      []*watcher // those without an answer to their request, in the order of the requests
	apart      int        // number of watchers that are not attached to a shared watch
	askedAt    int64      // the revision that the next progress response must reach
	askedLast  int64      // the revision at the newest progress request
	touched    bool       // the stream has responses that group.unlock must flush
	halfClosed bool       // the client sends no more requests
	revoked    error      // the reason, if the member has ended a watcher for a lost permission
	// answered is closed and reset when order is empty. It is nil unless awaitAnswers has set it.
	answered chan struct{}
}

// watcher is one of a client's watches.
type watcher struct {
	stream   *clientStream
	id       int64
	interest interest
	notify   bool
	cancel   context.CancelFunc // ends the watcher's catch-up, if any

	// All below is guarded by group.mu.
	next      int64     // the lowest revision to send, 0 for the current one; not advanced while shared is set
	progress  int64     // the revision of the last requested progress response; compactions up to it do not end the watcher
	answer    *response // the response to the create request; nil until it is known
	announced bool      // answer was sent to the client
	parked    bool      // answer is held back until earlier create requests are answered
	unwanted  bool      // the client has cancelled it
	gone      bool
	shared    *shared // nil while it is not attached to a shared watch
	awaited   *shared // has it in shared.gathered; may be nil
	at        int     // its index in shared.watchers or shared.gathered

	overflowed bool // it has left a shared watch because the client had no room
}

// size returns the bytes of a watcher that count against allWatchers.
func (i *interest) size() int64 { return int64(watcherOverhead + len(i.key) + len(i.end)) }

// reserve subtracts n bytes from ws.free. It returns false if there are not as many.
func (ws *watches) reserve(n int64) bool {
	if ws.free.Add(-n) < 0 {
		ws.free.Add(n)
		return false
	}
	return true
}

// serve serves a client's stream.
func (ws *watches) serve(ctx context.Context, s *rpc.Stream) error {
	g, err := ws.join(originOf(s.Conn(), s.EachMetadata))
	if err != nil {
		return err
	}
	defer ws.leave(g)
	ctx, cancel := context.WithCancel(ctx)
	cs := &clientStream{g: g, rpc: s, ctx: ctx, slots: make(chan struct{}, mostCatchUps), ended: make(chan struct{}), watchers: map[int64]*watcher{}}
	if err := g.add(cs); err != nil {
		cancel()
		return err
	}
	defer func() {
		cancel()
		g.remove(cs)
	}()
	return cs.run()
}

// run handles requests until io.EOF, and then blocks until the stream ends: a client may half-close
// the stream and keep receiving. A refused request ends the stream after the answers to earlier create requests.
func (cs *clientStream) run() error {
	for {
		if !cs.room(budget + controlBytes) {
			return cs.reason()
		}
		request, err := cs.rpc.Recv()
		if errors.Is(err, io.EOF) {
			cs.g.halfClose(cs)
			select {
			case <-cs.ended:
			case <-cs.ctx.Done():
			}
			return cs.reason()
		}
		if err != nil {
			cs.awaitAnswers()
			return err
		}
		var r etcdserverpb.WatchRequest
		if err := r.UnmarshalVT(request); err != nil {
			cs.awaitAnswers()
			return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
		}
		cs.handle(&r)
	}
}

// isUnanswered reports whether a watcher with this ID waits for its created response.
func (cs *clientStream) isUnanswered(id int64) bool {
	cs.g.mu.Lock()
	defer cs.g.mu.Unlock()
	w := cs.watchers[id]
	return w != nil && !w.announced
}

// awaitAnswers blocks until all create requests are answered, or the stream has ended.
func (cs *clientStream) awaitAnswers() {
	answered := make(chan struct{})
	cs.g.mu.Lock()
	cs.answered = answered
	cs.g.answerLocked(cs)
	cs.g.unlock()
	select {
	case <-answered:
	case <-cs.ended:
	case <-cs.ctx.Done():
	}
}

// room blocks until the stream's backlog has fallen to the given number of bytes. It returns false if
// the stream has ended.
func (cs *clientStream) room(below int) bool {
	ready := make(chan struct{})
	if cs.rpc.Writable(below, func() { close(ready) }) {
		return cs.ctx.Err() == nil
	}
	select {
	case <-ready:
		return cs.ctx.Err() == nil
	case <-cs.ended:
	case <-cs.ctx.Done():
	}
	return false
}

// end ends the stream with an error. Only the first call has an effect.
func (cs *clientStream) end(why error) {
	cs.once.Do(func() {
		cs.why = why
		close(cs.ended)
		cs.rpc.StopRecv()
	})
}

func (cs *clientStream) reason() error {
	select {
	case <-cs.ended:
		return cs.why
	default:
		return status.Error(errs.Status(errs.WatchCanceled))
	}
}

func (cs *clientStream) handle(r *etcdserverpb.WatchRequest) {
	switch r := r.GetRequestUnion().(type) {
	case *etcdserverpb.WatchRequest_CreateRequest:
		if id := r.CreateRequest.GetWatchId(); id != 0 && cs.isUnanswered(id) {
			cs.awaitAnswers() // the ID becomes free if its watcher was canceled or is refused; later requests wait, too
		}
		if r.CreateRequest != nil {
			cs.g.create(cs, r.CreateRequest)
		}
	case *etcdserverpb.WatchRequest_CancelRequest:
		cs.g.cancelWatcher(cs, r.CancelRequest.GetWatchId())
	case *etcdserverpb.WatchRequest_ProgressRequest:
		cs.g.askProgress(cs)
	}
}
