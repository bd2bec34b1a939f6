package grpcproxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/internal/rpc"
)

// renewals serves Lease.LeaseKeepAlive. All streams of an identity share one stream to a member. Concurrent
// renewals of the same lease are merged into one request on that stream.
type renewals struct {
	p *Proxy

	mu struct {
		sync.Mutex
		renewers map[identity]*renewer
		streams  map[*rpc.Stream]struct{}
		ended    bool
	}
}

func newRenewals(p *Proxy) *renewals {
	r := &renewals{p: p}
	r.mu.renewers = map[identity]*renewer{}
	r.mu.streams = map[*rpc.Stream]struct{}{}
	return r
}

// serve serves a client's stream.
func (rs *renewals) serve(ctx context.Context, s *rpc.Stream) error {
	if !rs.add(s) {
		return status.Error(errs.Status(errs.Stopped))
	}
	defer rs.remove(s)
	from := originOf(s.Conn(), s.EachMetadata)
	r := rs.join(from)
	defer rs.leave(from.identity, r)
	if err := r.serveStream(ctx, s); !errors.Is(err, io.EOF) {
		return err
	}
	return rs.reason()
}

func (rs *renewals) add(s *rpc.Stream) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.mu.ended {
		return false
	}
	rs.mu.streams[s] = struct{}{}
	return true
}

func (rs *renewals) remove(s *rpc.Stream) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.mu.streams, s)
}

// end ends all streams, and refuses new ones.
func (rs *renewals) end() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.mu.ended = true
	for s := range rs.mu.streams {
		s.StopRecv()
	}
}

// reason returns the result of a stream after io.EOF: errs.Stopped if the proxy is closing, and otherwise nil.
func (rs *renewals) reason() error {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.mu.ended {
		return status.Error(errs.Status(errs.Stopped))
	}
	return nil
}

// join returns the renewer of an identity. leave must follow.
func (rs *renewals) join(from *origin) *renewer {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.mu.renewers[from.identity]
	if r == nil {
		r = &renewer{p: rs.p, out: newSender()}
		r.ctx, r.cancel = context.WithCancel(metadata.NewOutgoingContext(rs.p.ctx, from.metadata))
		r.mu.leases, r.mu.renewal = map[int64]*turns{}, newAnswerLimit(renewPatience)
		rs.mu.renewers[from.identity] = r
		rs.p.tasks.Go(r.routineRenew)
	}
	r.users++
	return r
}

func (rs *renewals) leave(who identity, r *renewer) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r.users--; r.users == 0 {
		r.cancel()
		delete(rs.mu.renewers, who)
	}
}

// renewer has the stream on which the leases of an identity are renewed.
type renewer struct {
	p      *Proxy
	users  int // number of client streams; guarded by renewals.mu
	ctx    context.Context
	cancel context.CancelFunc
	out    *sender

	mu struct {
		sync.Mutex
		leases  map[int64]*turns
		renewal answerLimit // the timeout for renewals on the shared stream
	}
}

// turns has the pending renewals of a lease. The list sent has the renewals that share the request in flight. The
// list next has later ones. These need a new request, because the member may have restarted the TTL before they
// arrived.
type turns struct{ sent, next []*renewal }

// errSilent is the error of a stream whose member does not answer.
var errSilent = errors.New("the member does not answer")

// ask requests a renewal. Later the renewer calls its method finish or retry.
func (r *renewer) ask(one *renewal) {
	id := one.id
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.mu.leases[id]
	if t == nil {
		if len(r.mu.leases) == 0 {
			r.mu.renewal.wait()
		}
		t = &turns{}
		r.mu.leases[id] = t
	}
	t.next = append(t.next, one)
	if len(t.sent) == 0 {
		r.nextLocked(id, t)
	}
}

// nextLocked sends the next renewal of a lease, if there is one.
func (r *renewer) nextLocked(id int64, t *turns) {
	t.sent, t.next = t.next, nil
	if len(t.sent) == 0 {
		delete(r.mu.leases, id)
		return
	}
	r.out.put(renewalOf(id))
}

// routineRenew opens a stream to a member when a renewal is queued, and handles the pending renewals when that stream
// fails. It returns when the renewer ends.
func (r *renewer) routineRenew() {
	for {
		select {
		case <-r.out.wake:
		case <-r.ctx.Done():
			return
		}
		err := r.renew()
		if r.ctx.Err() == nil {
			r.p.logger.Debug("a stream of renewals has ended", zap.Error(err))
		}
		r.mu.Lock()
		r.out.take()
		// After a timeout with the initial limit, resend the renewals to another member. After a timeout with a raised
		// limit, or after any other error, one lease may be the cause, so retry each on a stream of its own.
		moves := errors.Is(err, errSilent) && r.mu.renewal.limit == renewPatience
		switch {
		case errors.Is(err, errSilent):
			r.mu.renewal.exceeded()
		case errors.Is(err, errHangs):
			r.mu.renewal.skip()
		case isNoLeader(err):
			r.mu.renewal.avoid()
		}
		for id, t := range r.mu.leases {
			if moves {
				r.out.put(renewalOf(id))
				continue
			}
			for _, one := range slices.Concat(t.sent, t.next) {
				one.retry()
			}
			delete(r.mu.leases, id)
		}
		r.mu.Unlock()
	}
}

// renew opens a stream, and answers renewals until it ends.
func (r *renewer) renew() error {
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	await(ctx, r.p.conn)
	up, err := r.mu.renewal.open(ctx, r.p, keepAlivePath)
	if err != nil {
		return err
	}
	r.mu.Lock()
	silent := r.mu.renewal.begin(func() { cancel(errSilent) })
	r.mu.renewal.check(ctx, r.p, cancel)
	if len(r.mu.leases) > 0 {
		r.mu.renewal.wait()
	}
	r.mu.Unlock()
	defer silent.Stop()
	var sending sync.WaitGroup
	defer sending.Wait()
	defer cancel(nil)
	sending.Go(func() { r.out.run(ctx, up) })
	for {
		var answer raw
		if err := up.RecvMsg(&answer); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		id := int64(0)
		fields(answer, func(number protowire.Number, value uint64, _, _ []byte) bool {
			if number == 2 {
				id = int64(value)
			}
			return true
		})
		r.mu.Lock()
		if t := r.mu.leases[id]; t != nil {
			for _, one := range t.sent {
				one.finish(answer, nil)
			}
			r.nextLocked(id, t)
		}
		r.mu.renewal.answered(len(r.mu.leases) > 0)
		r.mu.Unlock()
	}
}

func renewalOf(id int64) raw { return appendUint(nil, 1, uint64(id)) }

// alone renews a lease on a stream of its own. It tries another member after a timeout, and if the member has no leader.
// A timeout after such a refusal is returned as the refusal. Any other error is returned as it is.
func (r *renewer) alone(ctx context.Context, id int64) (answer raw, err error) {
	md, _ := metadata.FromOutgoingContext(r.ctx)
	ctx = metadata.NewOutgoingContext(ctx, md)
	for l, refused := newAnswerLimit(renewPatience), 0; ; {
		attempt, cancel := context.WithCancelCause(ctx) // no deadline: the member would enforce it, slightly before the timer fires
		silent := l.begin(func() { cancel(errSilent) })
		l.wait()
		answer, err = r.renewAt(attempt, cancel, id, &l)
		silent.Stop()
		timedOut := attempt.Err() != nil && ctx.Err() == nil
		cancel(nil)
		switch {
		case err != nil && timedOut && refused > 0:
			return nil, status.Error(errs.Status(errs.NoLeader))
		case err != nil && timedOut && errors.Is(context.Cause(attempt), errHangs):
			l.skip()
		case err != nil && timedOut:
			l.exceeded()
		case isNoLeader(err) && r.p.seeksLeader(refused):
			l.avoid()
			refused++
		default:
			return answer, err
		}
	}
}

// renewAt renews a lease on a new stream to the next member. cancel ends ctx.
func (r *renewer) renewAt(ctx context.Context, cancel context.CancelCauseFunc, id int64, l *answerLimit) (answer raw, err error) {
	await(ctx, r.p.conn)
	up, err := l.open(ctx, r.p, keepAlivePath)
	if err == nil {
		l.check(ctx, r.p, cancel)
		if err = up.SendMsg(renewalOf(id)); err == nil || errors.Is(err, io.EOF) {
			err = up.RecvMsg(&answer)
		}
	}
	if errors.Is(err, io.EOF) { // a member that stops may end a stream without an error
		err = status.Error(errs.Status(errs.Stopped))
	}
	return answer, err
}
