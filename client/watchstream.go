package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// maxWatchers is how many watches share a stream.
const maxWatchers = 1000

// watches has the watches of a client.
type watches struct {
	mu struct {
		sync.Mutex
		streams  map[string][]*watchStream // by the metadata of their contexts
		borrowed int                       // bytes in queues that count against maxBorrowed
	}
}

// streamKey returns the key in watches.mu.streams for watches with this metadata.
func streamKey(md metadata.MD) string {
	return fmt.Sprintf("%q", map[string][]string(md)) // metadata.MD itself is printed without its values
}

// streamForLocked returns a stream that has room for w, or nil if the client was closed. The caller must add w to it.
func (ws *watches) streamForLocked(w *watcher) *watchStream {
	md, _ := metadata.FromOutgoingContext(w.ctx)
	key := streamKey(md)
	for _, s := range slices.Backward(ws.mu.streams[key]) {
		if len(s.watchers) < maxWatchers && !s.retired {
			return s
		}
	}
	s := &watchStream{c: w.c, key: key, watchers: map[*watcher]struct{}{}, byID: map[int64]*watcher{}, wake: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(metadata.NewOutgoingContext(withOwnTurn(context.Background()), md))
	if !w.c.tasks.Go(s.routineWatch) {
		s.cancel()
		return nil
	}
	if ws.mu.streams == nil {
		ws.mu.streams = map[string][]*watchStream{}
	}
	ws.mu.streams[key] = append(ws.mu.streams[key], s)
	return s
}

func (ws *watches) requestProgress() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, streams := range ws.mu.streams {
		for _, s := range streams {
			s.requestProgressLocked()
		}
	}
}

func (ws *watches) requestProgressOf(ctx context.Context) {
	md, _ := metadata.FromOutgoingContext(ctx)
	key := streamKey(md)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, s := range ws.mu.streams[key] {
		s.requestProgressLocked()
	}
}

// watchStream multiplexes watches over a gRPC stream, which it reopens after a failure. watches.mu guards all
// fields that follow the field wake.
type watchStream struct {
	c      *Client
	key    string
	ctx    context.Context // ends when the last watch does
	cancel context.CancelFunc
	wake   chan struct{} // of capacity 1: there may be a request to send

	token    string // of the present gRPC stream
	watchers map[*watcher]struct{}
	byID     map[int64]*watcher // those that are open
	creates  []*watcher         // to be created
	creating *watcher           // has a pending create request; only one is sent at a time
	cancels  []int64            // to be canceled
	progress bool               // a progress request is to be sent once all watches are open
	asked    bool               // a progress request was sent and is unanswered
	taken    bool               // the present gRPC stream has created a watch, so its token is valid
	retired  bool               // the member refuses the token of the present gRPC stream for further watches
	moved    bool               // the present gRPC stream has advanced a watch or reported progress
}

func (s *watchStream) wakeSender() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *watchStream) requestProgressLocked() {
	for w := range s.watchers {
		w.owed = true
	}
	s.progress = true
	s.wakeSender()
}

// repeatProgressLocked requests progress again if w has missed the answer.
func (s *watchStream) repeatProgressLocked(w *watcher) {
	if w.owed {
		s.progress = true
		s.wakeSender()
	}
}

func (s *watchStream) addLocked(w *watcher) {
	w.stream = s
	s.watchers[w] = struct{}{}
	s.openLocked(w)
}

// openLocked queues the request that creates w at the member.
func (s *watchStream) openLocked(w *watcher) {
	s.creates = append(s.creates, w)
	s.wakeSender()
}

// closeLocked queues the request that cancels w at the member, if w is open.
func (s *watchStream) closeLocked(w *watcher) {
	if s.byID[w.id] == w {
		delete(s.byID, w.id)
	}
	if w.open {
		w.open, w.parts = false, nil
		s.cancels = append(s.cancels, w.id)
		s.wakeSender()
	}
}

// removeLocked removes a watch. The stream ends with its last one.
func (s *watchStream) removeLocked(w *watcher) {
	s.closeLocked(w)
	delete(s.watchers, w)
	s.creates = slices.DeleteFunc(s.creates, func(other *watcher) bool { return other == w }) // without a member, the queue does not move
	w.stream = nil
	if len(s.watchers) == 0 {
		s.endLocked()
	}
}

func (s *watchStream) endLocked() {
	s.cancel()
	all := &s.c.watches.mu.streams
	left := slices.DeleteFunc((*all)[s.key], func(other *watchStream) bool { return other == s })
	if len(left) == 0 {
		delete(*all, s.key)
		return
	}
	(*all)[s.key] = left
}

// routineWatch runs the watches, and reopens the gRPC stream after a failure. It returns when no watch
// is left, or after a permanent error.
func (s *watchStream) routineWatch() {
	pause, logins, leaderless := firstPause, 0, false
	for {
		token := s.c.auth.current()
		taken, moved, err := s.follow(token, leaderless)
		if moved {
			pause = firstPause
		}
		leaderless = errors.Is(err, errs.NoLeader) && pause == lastPause
		if taken {
			logins = 0
		}
		switch {
		case s.ctx.Err() != nil:
			return
		case needsLogin(token, err) && s.c.auth.renewable() && logins < maxLogins:
			logins++
			switch err = s.c.logIn(s.ctx, token); {
			case err == nil && !taken:
				continue
			case err == nil:
				err = errs.WatchCanceled // continue, but after a pause
			case errors.Is(err, errs.VerifyOnly) && token != "": // the member that made the last token is away
				s.c.logger.Warn("watches wait for a member that makes tokens", zap.Error(err))
				logins, err = logins-1, errs.WatchCanceled
			}
		}
		if !s.mayContinue(err) {
			s.fail(err)
			return
		}
		s.c.logger.Debug("resuming watches after an error", zap.Error(err), zap.Duration("pause", pause))
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-s.c.closed: // the next attempt fails
		case <-s.ctx.Done():
			return
		}
		pause = min(2*pause, lastPause)
	}
}

// fail ends all watches of the stream.
func (s *watchStream) fail(err error) {
	s.c.watches.mu.Lock()
	defer s.c.watches.mu.Unlock()
	for w := range s.watchers {
		w.endLocked(lastResponse(err))
	}
}

// mayContinue reports whether watches may continue on another gRPC stream after err.
func (s *watchStream) mayContinue(err error) bool {
	switch {
	case errors.Is(err, errs.NoLeader):
		return !leaderRequired(s.ctx)
	case errors.Is(err, errs.NotSupportedForLearner):
		return s.c.members.count() > 1
	case errors.Is(err, errs.WatchCanceled), errors.Is(err, io.EOF):
		return true // the server has ended the stream, not the watches
	}
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.Internal
}

// leaderlessTime is the lifetime of a stream that was opened without requiring a leader.
const leaderlessTime = 10 * time.Second

// follow runs all watches on a new gRPC stream until that ends. It returns the final s.taken and s.moved.
//
// A partitioned member delivers no events. With several endpoints the stream therefore requires a leader, so that
// such a member ends it. leaderless lifts that requirement, so that the stream can at least deliver past events.
// The caller sets it if the last attempt found no leader and the backoff has reached lastPause.
func (s *watchStream) follow(token string, leaderless bool) (taken, moved bool, err error) {
	var r route
	ctx, cancel := context.WithCancel(context.WithValue(s.ctx, routeKey{}, &r))
	defer cancel()
	if s.c.members.count() > 1 && !leaderless && !leaderRequired(ctx) {
		ctx = WithRequireLeader(ctx)
	}
	stream, err := s.c.openStream(outgoing(ctx, token), methodWatch)
	if err != nil {
		return false, false, translate(ctx, err)
	}
	var left atomic.Bool
	leave := func() { left.Store(true); cancel() }
	if h := r.taken.Load(); h != nil {
		h.attach(s, leave)
		defer h.detach(s)
	}
	if leaderless {
		defer time.AfterFunc(leaderlessTime, leave).Stop()
	}
	s.begin(token)
	var sender sync.WaitGroup
	sender.Go(func() { s.routineSend(ctx, stream) })
	if h := r.taken.Load(); h != nil && (s.c.config.DialKeepAliveTime == 0 || !leaderRequired(ctx)) { // pings do not show a lost leader
		sender.Go(func() { s.c.routineCheck(ctx, h) })
	}
	for err == nil {
		var res *etcdserverpb.WatchResponse
		if res, err = receive[etcdserverpb.WatchResponse](ctx, stream); err == nil {
			err = s.take(res)
		}
	}
	cancel()
	sender.Wait()
	switch h := r.taken.Load(); {
	case left.Load():
		err = errSilentMember
	case errors.Is(err, errs.NoLeader) && h != nil && s.c.members.count() > 1:
		s.c.doubt(h)
	}
	s.c.watches.mu.Lock()
	defer s.c.watches.mu.Unlock()
	return s.taken, s.moved, err
}

// begin prepares the requests that create all watches on a new gRPC stream, which was opened with token.
func (s *watchStream) begin(token string) {
	s.c.watches.mu.Lock()
	defer s.c.watches.mu.Unlock()
	s.token, s.retired = token, false
	s.progress = s.progress || s.asked // the last stream has not answered
	s.creates, s.creating, s.cancels, s.asked, s.taken, s.moved = nil, nil, nil, false, false, false
	clear(s.byID)
	for w := range s.watchers {
		w.open, w.parts = false, nil
		if !w.lagging {
			s.openLocked(w)
		}
	}
}

// routineSend sends requests until ctx ends.
func (s *watchStream) routineSend(ctx context.Context, stream grpc.ClientStream) {
	for {
		if r := s.request(); r != nil {
			_ = sendTo(ctx, stream, r) // receive returns the error, too
		} else {
			select {
			case <-s.wake:
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// sendTo sends a message. It returns nil if the stream has ended, because RecvMsg reports the reason.
func sendTo(ctx context.Context, stream grpc.ClientStream, m any) error {
	if err := stream.SendMsg(m); err != nil && !errors.Is(err, io.EOF) {
		return translate(ctx, err)
	}
	return nil
}

// request returns the next request, nil for none.
func (s *watchStream) request() *etcdserverpb.WatchRequest {
	s.c.watches.mu.Lock()
	defer s.c.watches.mu.Unlock()
	if len(s.cancels) > 0 {
		id := s.cancels[0]
		s.cancels = s.cancels[1:]
		return &etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CancelRequest{CancelRequest: &etcdserverpb.WatchCancelRequest{WatchId: id}}}
	}
	for s.creating == nil && len(s.creates) > 0 {
		w := s.creates[0]
		s.creates = s.creates[1:]
		if !s.awaitsCreation(w) {
			continue
		}
		s.creating, w.stale = w, s.asked
		create := proto.Clone(w.request).(*etcdserverpb.WatchCreateRequest)
		create.StartRevision = w.next
		return &etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create}}
	}
	if s.creating == nil && s.progress {
		s.progress, s.asked = false, true
		return &etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{ProgressRequest: &etcdserverpb.WatchProgressRequest{}}}
	}
	return nil
}

// awaitsCreation reports whether a watch in s.creates still needs its create request. The caller holds watches.mu.
func (s *watchStream) awaitsCreation(w *watcher) bool { return w.stream == s && !w.open && !w.lagging }

// progressOfAll is the watch ID in the answer to a progress request.
const progressOfAll = -1

// take passes a response to the watch that it is for. An error ends the gRPC stream.
func (s *watchStream) take(res *etcdserverpb.WatchResponse) error {
	s.c.watches.mu.Lock()
	defer s.c.watches.mu.Unlock()
	w := s.byID[res.WatchId]
	switch {
	case res.Created && s.creating != nil:
		w, s.creating = s.creating, nil
		s.wakeSender()
		if res.Canceled {
			break
		}
		s.taken = true
		if w.stream != s { // the watch ended while it was being created
			s.cancels = append(s.cancels, res.WatchId)
			return nil
		}
		w.id, w.open, w.created, w.early = res.WatchId, true, res.Header.GetRevision(), w.owed
		s.byID[w.id] = w
	case res.WatchId == progressOfAll && !res.Canceled:
		s.asked = false
		for _, one := range s.byID {
			if one.isStale(res.Header.GetRevision()) {
				s.repeatProgressLocked(one)
				continue
			}
			s.moved = true
			one.takeProgressLocked(res.Header)
		}
		return nil
	}
	if w == nil || w.stream != s {
		return nil // the watch has been canceled, or its cancel request is pending
	}
	before := w.next
	err := w.takeLocked(res)
	s.moved = s.moved || w.next != before
	if err != nil && res.Created && len(s.byID) > 0 {
		return s.retireLocked(w, err)
	}
	return err
}

// retireLocked is called when the member has refused the token for a new watch, on a stream with open watches. These need no valid
// token until their stream breaks, and must stay on it: the revision at which a quiet watch would resume may be compacted.
// So only the watches that are still to be created move to another stream, which logs in if necessary.
func (s *watchStream) retireLocked(refused *watcher, refusal error) error {
	if !s.c.auth.renewable() {
		refused.endLocked(lastResponse(refusal))
		return nil
	}
	waiting := slices.Insert(s.creates, 0, refused)
	s.retired, s.creates = true, nil
	for _, w := range waiting {
		if !s.awaitsCreation(w) {
			continue
		}
		to := s.c.watches.streamForLocked(w)
		if to == nil {
			return ErrClosed
		}
		s.removeLocked(w)
		to.addLocked(w)
		to.progress = to.progress || s.progress
	}
	return nil
}
