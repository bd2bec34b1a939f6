package service

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/watch"
)

// WatchConfig has the settings of watches. Zero fields have defaults.
type WatchConfig struct {
	// ProgressInterval is the interval of regular progress responses. The default is ten
	// minutes.
	ProgressInterval time.Duration
	// ElectionTimeout is the interval of checks whether there is a leader, for streams that
	// need one. The default is one second.
	ElectionTimeout time.Duration
	// Budget limits the bytes of responses that wait in a stream. The limit is lower if there
	// are very many streams. The default is 256 KiB.
	Budget int
	// Fragment is the size at which responses are split, for watchers that allow it. The
	// default is 2 MiB.
	Fragment int
	// KeyRemovals signals that signing keys of JWTs were removed. It may be nil.
	KeyRemovals <-chan struct{}
	// EndWithKey ends the streams with a token of a removed key. Otherwise only their number is logged.
	EndWithKey bool
}

func (c WatchConfig) withDefaults() WatchConfig {
	if c.ProgressInterval == 0 {
		c.ProgressInterval = 10 * time.Minute
	}
	c.ProgressInterval = min(c.ProgressInterval, math.MaxInt64/2) // the hub adds the time and a jitter
	if c.ElectionTimeout == 0 {
		c.ElectionTimeout = time.Second
	}
	if c.Budget == 0 {
		c.Budget = 256 << 10
	}
	if c.Fragment == 0 {
		c.Fragment = 2 << 20
	}
	return c
}

// controlBytes is how far the answers to requests may exceed the budget of a stream. As long as
// they exceed it by more, the stream's next request is not read.
const controlBytes = 64 << 10

// watches has the streams of watchers, the hub and its goroutines.
type watches struct {
	c      WatchConfig
	hub    *watch.Hub
	runner *watch.Runner
	stop   chan struct{}
	wg     sync.WaitGroup

	open atomic.Int64 // number of streams
	mu   struct {
		sync.Mutex
		streams map[*watchStream]struct{}
		ended   error // why no further stream is accepted
	}
}

// allBudgets limits the budgets of all streams together, but each stream has at least
// leastBudget. With very many streams, each has a smaller budget and lags sooner.
const (
	allBudgets  = 8 << 20
	leastBudget = 16 << 10
)

// budget returns how many bytes of responses may wait in a stream now.
func (w *watches) budget() int {
	share := allBudgets / max(int(w.open.Load()), 1)
	return min(w.c.Budget, max(share, leastBudget))
}

func (s *Service) startWatches() *watches {
	w := &watches{c: s.c.Watch.withDefaults(), hub: s.c.Machine.Watch, runner: watch.Run(s.c.Machine.Watch, stepAndRest, time.Now), stop: make(chan struct{})}
	w.mu.streams = map[*watchStream]struct{}{}
	w.wg.Go(func() { w.routineKeep(s) })
	return w
}

// close stops the goroutines. All streams must have ended.
func (w *watches) close() {
	close(w.stop)
	w.wg.Wait()
	w.runner.Close()
}

// leaderlessLooks is the number of consecutive checks without a leader after which streams that
// require one are ended.
const leaderlessLooks = 3

// routineKeep calls the hub's Tick, and ends streams when the leader is gone, a signing key is removed, or the member
// stops.
func (w *watches) routineKeep(s *Service) {
	began := time.Now()
	progress := time.NewTicker(min(max(w.c.ProgressInterval/20, 10*time.Millisecond), time.Second))
	defer progress.Stop()
	leader := time.NewTicker(w.c.ElectionTimeout)
	defer leader.Stop()
	drain, leaderless := s.drain, 0
	for {
		select {
		case <-progress.C:
			w.hub.Tick(time.Since(began), w.c.ProgressInterval, func(most time.Duration) time.Duration { return rand.N(most) })
		case <-leader.C:
			if leaderless++; s.followsLeader() {
				leaderless = 0
			}
			if leaderless >= leaderlessLooks {
				w.end(errs.NoLeader, func(ws *watchStream) bool { return ws.needsLeader })
			}
		case <-w.c.KeyRemovals:
			w.onKeyRemoval(s.c.Logger)
		case <-drain:
			drain = nil
			w.mu.Lock()
			w.mu.ended = errs.Stopped
			w.mu.Unlock()
			w.end(errs.Stopped, func(*watchStream) bool { return true })
		case <-w.stop:
			return
		}
	}
}

// A delivery costs one write for each connection, regardless of the number of events. After an
// expensive delivery, the hub therefore rests to gather more events. It rests restShare times as
// long as the delivery took, but at most longestRest, which clients do not notice. Rests below
// shortestRest are skipped, because timers are not that precise.
const (
	restShare    = 10
	shortestRest = 500 * time.Microsecond
	longestRest  = 2 * time.Millisecond
)

// stepAndRest implements watch.Pace.
func stepAndRest(step func(), stop <-chan struct{}) {
	began := time.Now()
	step()
	rest := min(restShare*time.Since(began), longestRest)
	if rest < shortestRest {
		return
	}
	timer := time.NewTimer(rest)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-stop:
	}
}

// each calls do for all streams. Their handlers cannot return meanwhile.
func (w *watches) each(do func(*watchStream)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ws := range w.mu.streams {
		do(ws)
	}
}

// end ends the selected streams.
func (w *watches) end(why error, which func(*watchStream) bool) {
	w.each(func(ws *watchStream) {
		if which(ws) {
			ws.End(why)
		}
	})
}

// errKeyRemoved ends a stream after the signing key of its token was removed. Its code is that of a restart, so that clients
// log in again and resume their watchers.
var errKeyRemoved = status.Error(codes.Unavailable, "etcdserver: the signing key of the auth token was removed")

// onKeyRemoval logs the number of streams with a token of a removed key. With EndWithKey it also ends them.
func (w *watches) onKeyRemoval(logger *zap.Logger) {
	n := 0
	w.each(func(ws *watchStream) {
		if !ws.auth.KeyRemoved() {
			return
		}
		n++
		if w.c.EndWithKey {
			ws.End(errKeyRemoved)
		}
	})
	switch {
	case n == 0:
	case w.c.EndWithKey:
		logger.Info("ended watch streams with a token of a removed key", zap.Int("streams", n))
	default:
		logger.Warn("watch streams with a token of a removed key go on; if the key was stolen, restart the member", zap.Int("streams", n))
	}
}

// watch serves Watch.Watch.
func (s *Service) watch(ctx context.Context, stream *rpc.Stream) error {
	w := s.watches
	ws := &watchStream{s: s, rpc: stream, who: s.access.CredentialOf(stream), needsLeader: access.NeedsLeader(stream), ended: make(chan struct{})}
	ws.hub = w.hub.Open(ws, w.c.Fragment)
	defer ws.hub.Close()
	ws.auth = s.access.NewWatchAuth(ws.who, ws.hub)
	defer ws.auth.Close()
	w.mu.Lock()
	if err := w.mu.ended; err != nil {
		w.mu.Unlock()
		return toStatus(err)
	}
	w.mu.streams[ws] = struct{}{}
	w.mu.Unlock()
	w.open.Add(1)
	defer func() {
		w.open.Add(-1)
		w.mu.Lock()
		delete(w.mu.streams, ws)
		w.mu.Unlock()
	}()
	return toStatus(ws.serve(ctx))
}

// watchStream is a client's stream, and the hub's sink for it.
type watchStream struct {
	s           *Service
	rpc         *rpc.Stream
	hub         *watch.Stream
	who         access.Credential
	needsLeader bool
	auth        *access.WatchAuth
	caughtUp    bool // catchUp has succeeded; only the goroutine of the call uses it

	once  sync.Once
	ended chan struct{} // closed by End
	why   error
}

// serve reads requests until the client half-closes the stream. It then waits for the end of
// the call, because the client may continue to receive.
func (ws *watchStream) serve(ctx context.Context) error {
	for {
		if err := ws.controlRoom(ctx); err != nil {
			return err
		}
		payload, err := ws.rpc.Recv()
		if errors.Is(err, io.EOF) {
			return ws.awaitEnd(ctx)
		}
		var r etcdserverpb.WatchRequest
		if err == nil {
			err = unmarshal(&r, payload)
		}
		if err != nil {
			noteFailed(&ws.s.counts.watchReceive, err)
			return err
		}
		n := largeBytes(payload) // a new watcher may wait for a barrier
		if !ws.s.large.atBarrier.admit(n, ws.s.c.MaxLargeBytes) {
			return status.Error(codes.Unavailable, errs.TooManyRequests.Error()) // see create
		}
		err = ws.handle(ctx, &r)
		ws.s.large.atBarrier.release(n)
		if err != nil {
			return err
		}
	}
}

// awaitEnd waits for the end of a stream that gets no more requests. If a lost permission leaves it without watchers, it
// can never send an event again, and fails. Some clients of the gateway, such as Patroni, ignore the cancellation of a
// watcher, and would go on with an outdated cache.
func (ws *watchStream) awaitEnd(ctx context.Context) error {
	for {
		select {
		case why := <-ws.auth.Revoked():
			// End looks like a half-close to serve. An older revocation must not replace its error, which the client may retry.
			select {
			case <-ws.ended:
				return ws.why
			default:
			}
			if !ws.hub.Living() {
				return why
			}
		case <-ws.ended:
			return ws.why
		case <-ctx.Done():
			return errs.WatchCanceled
		}
	}
}

// controlRoom waits until the stream has room for the answer to one more request.
func (ws *watchStream) controlRoom(ctx context.Context) error {
	ready := make(chan struct{})
	if ws.rpc.Writable(ws.s.watches.budget()+controlBytes, func() { close(ready) }) {
		return nil
	}
	select {
	case <-ready:
		return nil
	case <-ws.ended:
		return ws.why
	case <-ctx.Done():
		return errs.WatchCanceled
	}
}

// handle processes a request. An error ends the stream.
func (ws *watchStream) handle(ctx context.Context, r *etcdserverpb.WatchRequest) error {
	switch r := r.GetRequestUnion().(type) {
	case *etcdserverpb.WatchRequest_CreateRequest:
		if c := r.CreateRequest; c != nil {
			return ws.create(ctx, c)
		}
	case *etcdserverpb.WatchRequest_CancelRequest:
		ws.hub.Cancel(r.CancelRequest.GetWatchId())
	case *etcdserverpb.WatchRequest_ProgressRequest:
		ws.hub.Ask()
	}
	return nil
}

// catchUp waits for a barrier before the first watcher of a stream with a token. Watchers outlive their token. Without
// the barrier, a member that lags could accept a token after the change of its password, and deliver events for ever.
func (ws *watchStream) catchUp(ctx context.Context) error {
	if ws.caughtUp || !ws.who.HasToken() {
		return nil
	}
	err := ws.s.awaitBarrier(ctx) // it outlasts an election; some clients do not retry a failed stream
	ws.caughtUp = err == nil
	return err
}

// create creates a watcher, or refuses it. Clients do not retry a refused watcher. So if the permission
// check fails with Unavailable, create returns the error instead: the stream ends, and the client can resume
// at another member.
func (ws *watchStream) create(ctx context.Context, r *etcdserverpb.WatchCreateRequest) error {
	var refused error
	err := ws.s.access.RetryAfterBarrier(ctx, func() (err error) {
		if err := ws.catchUp(ctx); err != nil {
			return err
		}
		if _, err = ws.s.access.PermissionsAfterBarrier(ctx, ws.who); err != nil { // waits for a state that has the token
			return err
		}
		refused, err = ws.auth.Create(watch.Request{
			Key: r.Key, End: r.RangeEnd, Start: r.StartRevision, ID: r.WatchId,
			NoPut:    slices.Contains(r.Filters, etcdserverpb.WatchCreateRequest_NOPUT),
			NoDelete: slices.Contains(r.Filters, etcdserverpb.WatchCreateRequest_NODELETE),
			Prev:     r.PrevKv, Notify: r.ProgressNotify, Fragment: r.Fragment,
		})
		return err
	})
	ws.s.access.AuditWatch(ws.rpc, r, cmp.Or(err, refused))
	if errors.Is(err, errs.TooManyRequests) { // of the barrier; its own code would make clients give up
		return status.Error(codes.Unavailable, err.Error())
	}
	if err = toStatus(err); status.Code(err) == codes.Unavailable {
		return err
	}
	if err != nil {
		ws.hub.Refuse(err.Error())
	}
	return nil
}

// Header implements watch.Sink.
func (ws *watchStream) Header() watch.Header { return ws.s.watchHeader() }

func (s *Service) watchHeader() watch.Header {
	return watch.Header{Cluster: s.c.ClusterID, Member: s.c.MemberID, Term: s.c.Replica.Status().Term}
}

// Offer implements watch.Sink.
func (ws *watchStream) Offer(messages []byte, n int) bool {
	return ws.rpc.Offer(messages, n, ws.s.watches.budget())
}

// Push implements watch.Sink.
func (ws *watchStream) Push(message []byte) { ws.rpc.Offer(message, 1, math.MaxInt>>1) }

// Writable implements watch.Sink. There is room when half of the budget is free.
func (ws *watchStream) Writable(ready func()) bool {
	return ws.rpc.Writable(ws.s.watches.budget()/2, ready)
}

// Flush implements watch.Sink.
func (ws *watchStream) Flush() { ws.rpc.Flush() }

// End implements watch.Sink. Only the first call has an effect.
func (ws *watchStream) End(why error) {
	ws.once.Do(func() {
		ws.why = why
		close(ws.ended)
		ws.rpc.StopRecv()
	})
}
