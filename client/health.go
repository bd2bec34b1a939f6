package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/healthpb"
	"etcd.alt/internal/recipe"
)

const (
	// patience is how long a call may be unanswered before its member is checked. If a third of the call's timeout is
	// shorter, that is used instead, but never less than leastPatience.
	patience = 500 * time.Millisecond
	// checkTimeout is how long a member may take to answer a check.
	checkTimeout = 500 * time.Millisecond
	// connectTimeout is how long the check of a removed endpoint waits for its connection.
	connectTimeout = 2 * time.Second
	// moveAfter is how long watches stay at a member that fails its checks.
	moveAfter = 2 * time.Second
	// watchCheck is the time between two checks of a member that has watches.
	watchCheck = 10 * time.Second
)

// errSilentMember is the error of an attempt whose member fails a check. A read that fails with it is retried.
var errSilentMember = status.Error(codes.Unavailable, "client: the member does not answer, or has no leader")

// health is the client's record of the health of one endpoint.
type health struct {
	endpoint endpoint
	// doubtful is set while the member does not answer or has no leader. Calls prefer others.
	doubtful atomic.Bool
	// leaderless is set if the member answered its last check with errs.NoLeader.
	leaderless atomic.Bool
	// arrivals counts the reads of data from the member; see leastArrival.
	arrivals atomic.Uint64

	mu      sync.Mutex
	streams map[*watchStream]func() // functions that end the gRPC streams of watches
	checked map[bool]time.Time      // when routineCheck last began a check; by whether that required a leader
}

// claimCheck returns the time until the next check for watches is due. If that is 0, the caller must make the check.
// So the streams at a member share their checks.
func (h *health) claimCheck(leader bool) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if left := watchCheck - time.Since(h.checked[leader]); left > 0 {
		return left
	}
	if h.checked == nil {
		h.checked = map[bool]time.Time{}
	}
	h.checked[leader] = time.Now()
	return 0
}

// attach registers leave, which is called if the watches of a stream should continue at another
// member.
func (h *health) attach(s *watchStream, leave func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.streams == nil {
		h.streams = map[*watchStream]func(){}
	}
	h.streams[s] = leave
}

func (h *health) detach(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.streams, s)
}

func (h *health) hasStreams() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.streams) > 0
}

func (h *health) moveStreams() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, leave := range h.streams {
		leave()
	}
}

// attempt is one try of a call at any endpoint. If the client has several endpoints, the attempt
// requires a leader unless the method is local, and the member is checked if it does not answer in time
// (see patience).
type attempt struct {
	c      *Client
	m      method
	ctx    context.Context
	cancel context.CancelFunc
	route  route
	timer  *time.Timer   // nil with one endpoint
	waited time.Duration // how long the call will have waited when the next check begins
	state  atomic.Int32  // attemptPending at first
}

// The states of an attempt. Only the first transition takes effect, so a check that is still running cannot cancel a
// stream after its first message has arrived.
const (
	attemptPending int32 = iota
	attemptAnswered
	attemptSilent // check has ended the attempt
)

func (c *Client) try(ctx context.Context, m method) *attempt {
	a := &attempt{c: c, m: m}
	a.ctx, a.cancel = context.WithCancel(context.WithValue(ctx, routeKey{}, &a.route))
	if c.members.count() < 2 {
		return a
	}
	if !m.local && !leaderRequired(ctx) {
		a.ctx = WithRequireLeader(a.ctx)
	}
	a.waited = patience
	if deadline, ok := ctx.Deadline(); ok {
		a.waited = min(patience, max(time.Until(deadline)/3, leastPatience))
	}
	a.timer = time.AfterFunc(a.waited, func() { c.tasks.Go(a.check) })
	return a
}

// check probes the member of an unanswered call. If the member is unhealthy, check marks it doubtful. It then cancels
// the attempt of a read, so that the read is retried, but not while all members are silent. If the member is healthy,
// check runs again when the call has waited twice as long, because a partitioned member still reports a leader for an
// election timeout. A write with recipe.WithFailover is canceled like a read.
func (a *attempt) check() {
	h := a.route.taken.Load()
	well := h == nil || isWell(a.ctx, a.c.conn, h, !a.m.local)
	if a.ctx.Err() != nil || well && a.state.Load() != attemptPending {
		return
	}
	if well {
		a.waited *= 2 // before the timer starts, because the next check reads it
		time.AfterFunc(a.waited/2, func() { a.c.tasks.Go(a.check) })
		return
	}
	a.c.doubt(h)
	switch {
	case !a.m.reads && !recipe.HasFailover(a.ctx), a.state.Load() != attemptPending:
	case a.c.members.allSilent(): // the client's own link may be slow, and each new attempt would wait as long
		time.AfterFunc(leastPatience, func() { a.c.tasks.Go(a.check) })
	case a.state.CompareAndSwap(attemptPending, attemptSilent):
		a.cancel()
	}
}

// end stops the checks and returns err, or errSilentMember if a check has ended the attempt. The caller must still call
// a.cancel.
func (a *attempt) end(err error) error {
	if a.timer == nil {
		return err
	}
	a.timer.Stop()
	switch {
	case !a.state.CompareAndSwap(attemptPending, attemptAnswered):
		return errSilentMember
	case errors.Is(err, errs.NoLeader):
		if h := a.route.taken.Load(); h != nil {
			a.c.doubt(h)
		}
	}
	return err
}

// methodHealth is gRPC's health check. It needs no authentication.
const methodHealth = "/grpc.health.v1.Health/Check"

// isWell reports whether a member answers a health check. If leader is true, the member must also have a leader.
// If the check times out while data arrives, the member passes, because the reply may wait behind that data.
func isWell(ctx context.Context, conn *grpc.ClientConn, h *health, leader bool) bool {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, routeKey{}, &route{only: h}), checkTimeout)
	defer cancel()
	if leader && !leaderRequired(ctx) {
		ctx = WithRequireLeader(ctx)
	}
	arrivals := h.arrivals.Load()
	err := translate(ctx, conn.Invoke(outgoing(ctx, ""), methodHealth, &healthpb.HealthCheckRequest{}, &healthpb.HealthCheckResponse{}))
	h.leaderless.Store(errors.Is(err, errs.NoLeader))
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return h.arrivals.Load() != arrivals
	case errors.Is(err, errs.NoLeader), errors.Is(err, context.Canceled), errors.Is(err, ErrClosed):
		return false
	case errors.Is(err, errs.NotSupportedForLearner):
		return true
	}
	return status.Code(err) != codes.Unavailable // any other error shows that the member responds
}

// checkMember is like isWell, but also reaches a member that is no longer among the endpoints. Its watches stay on the
// old connection, which accepts no new calls. So the check needs a connection of its own.
func (c *Client) checkMember(ctx context.Context, h *health, leader bool) bool {
	if c.members.has(h) {
		return isWell(ctx, c.conn, h, leader)
	}
	conn, release, err := c.connectBriefly(&directory{all: []endpoint{h.endpoint}, health: map[endpoint]*health{h.endpoint: h}})
	if err != nil {
		return false
	}
	defer release()
	// The handshake must not use up the time of the check, and its data must not count as arrivals.
	connecting, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn.WaitForStateChange(connecting, connectivity.Idle)
	conn.WaitForStateChange(connecting, connectivity.Connecting)
	return isWell(ctx, conn, h, leader)
}

// routineCheck checks the member of a watch stream until ctx ends. A client that only waits for a lock makes no call that would
// notice a silent member. It would miss its turn, and so block all other clients.
func (c *Client) routineCheck(ctx context.Context, h *health) {
	leader := !leaderRequired(ctx) // otherwise a member without a leader ends the stream by itself
	ctx = metadata.NewOutgoingContext(ctx, nil)
	for early := time.Duration(0); ; {
		select {
		case <-time.After(cmp.Or(early, watchCheck)):
		case <-ctx.Done():
			return
		}
		if early = h.claimCheck(leader); early > 0 {
			continue
		}
		if c.members.count() < 2 && c.members.has(h) {
			continue // there is no other member until the endpoints change
		}
		if !c.checkMember(ctx, h, leader) && ctx.Err() == nil {
			c.doubt(h)
		}
	}
}

// doubt makes calls avoid a member until it passes a check.
func (c *Client) doubt(h *health) {
	if !h.doubtful.Swap(true) && !c.tasks.Go(func() { c.routineDoubt(h) }) {
		h.doubtful.Store(false)
	}
}

func (c *Client) routineDoubt(h *health) {
	began := time.Now()
	c.logger.Warn("avoiding endpoint: it does not answer, or has no leader", zap.String("endpoint", h.endpoint.text))
	for pause := 4 * firstPause; c.members.has(h) || h.hasStreams(); pause = min(2*pause, lastPause) {
		select {
		case <-time.After(pause):
		case <-c.closed:
			return
		}
		if c.checkMember(context.Background(), h, true) {
			c.logger.Info("using endpoint again", zap.String("endpoint", h.endpoint.text), zap.Duration("avoided", time.Since(began)))
			break
		}
		if time.Since(began) > moveAfter && c.members.anyWell() {
			h.moveStreams()
		}
	}
	h.doubtful.Store(false)
}
