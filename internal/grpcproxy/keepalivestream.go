package grpcproxy

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

const (
	// mostAtOnce bounds the unanswered renewals of one client stream.
	mostAtOnce = 1024
	// mostAlone bounds the retries in the whole proxy, beyond one for each client stream. A member closes a connection
	// that cancels too many streams.
	mostAlone = 256
)

// keepAliveStream is a client's stream of renewals. The answers for one lease keep their order, and do not wait for those
// of other leases.
type keepAliveStream struct {
	r       *renewer
	rpc     *rpc.Stream
	ctx     context.Context
	slots   *semaphore.Weighted // one for each unanswered renewal
	wake    chan struct{}       // capacity 1; signals that a renewal has its result
	running sync.WaitGroup

	mu struct {
		sync.Mutex
		pending  map[int64][]*renewal // by lease, oldest first; failed renewals stay
		ready    []raw                // answers to send
		failed   bool                 // a renewal has failed
		retries  []*renewal           // renewals that wait for a stream of their own
		retriers int                  // the number of routineRetry goroutines
	}
}

// renewal is one request of a client.
type renewal struct {
	stream *keepAliveStream
	number uint64 // its position in the stream
	id     int64
	err    error // set if it has failed; guarded by stream.mu
}

// serveStream renews the leases of a client's stream. It returns io.EOF if the requests have ended and all are answered.
func (r *renewer) serveStream(ctx context.Context, stream *rpc.Stream) error {
	ctx, cancel := context.WithCancelCause(ctx)
	s := &keepAliveStream{r: r, rpc: stream, ctx: ctx, slots: semaphore.NewWeighted(mostAtOnce), wake: make(chan struct{}, 1)}
	s.mu.pending = map[int64][]*renewal{}
	s.running.Go(func() {
		cancel(s.send())
		stream.StopRecv()
	})
	err := s.receive()
	s.mu.Lock() // retry starts no goroutine after this
	cancel(err)
	s.mu.Unlock()
	s.running.Wait()
	return context.Cause(ctx)
}

// receive passes requests to the renewer. After the last one it returns io.EOF, and otherwise the error of a request.
// In both cases it first waits for the answers to all earlier requests.
func (s *keepAliveStream) receive() error {
	defer func() { _ = s.slots.Acquire(s.ctx, mostAtOnce) }() // if ctx ends, serveStream returns its cause
	for number := uint64(0); ; number++ {
		request, err := s.rpc.Recv()
		if err != nil {
			return err
		}
		var m etcdserverpb.LeaseKeepAliveRequest
		if err := m.UnmarshalVT(request); err != nil {
			return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
		}
		if err := s.slots.Acquire(s.ctx, 1); err != nil {
			return err
		}
		one := &renewal{stream: s, number: number, id: m.ID}
		s.mu.Lock()
		s.mu.pending[m.ID] = append(s.mu.pending[m.ID], one)
		s.mu.Unlock()
		s.r.ask(one)
	}
}

// send sends answers until the stream ends or a renewal has failed.
func (s *keepAliveStream) send() error {
	for {
		select {
		case <-s.wake:
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
		answers, failure := s.take()
		for _, answer := range answers {
			s.r.p.sawRevision(revisionOf(answer))
			if err := s.rpc.Send(answer); err != nil {
				return err
			}
		}
		if failure != nil {
			return failure
		}
		s.slots.Release(int64(len(answers)))
	}
}

// take returns the answers that are ready. It returns the error of a renewal once all earlier ones have their answers.
func (s *keepAliveStream) take() (answers []raw, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	answers, s.mu.ready = s.mu.ready, nil
	if !s.mu.failed || len(s.mu.pending) == 0 {
		return answers, nil
	}
	var oldest *renewal
	for _, queue := range s.mu.pending {
		if oldest == nil || queue[0].number < oldest.number {
			oldest = queue[0]
		}
	}
	return answers, oldest.err
}

// finish sets the result of a renewal. It does not block. An answer also serves the earlier renewals of the lease, so that
// it does not grow stale behind their retries.
func (one *renewal) finish(answer raw, err error) {
	s := one.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	one.err = err
	s.mu.failed = s.mu.failed || err != nil
	queue := s.mu.pending[one.id]
	for err == nil && len(queue) > 0 && queue[0].number <= one.number {
		s.mu.ready, queue = append(s.mu.ready, answer), queue[1:]
	}
	if s.mu.pending[one.id] = queue; len(queue) == 0 {
		delete(s.mu.pending, one.id)
	}
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// retry repeats a renewal on a stream of its own. It does not block.
func (one *renewal) retry() {
	s := one.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.retries) >= mostAtOnce { // answered renewals have released their slots
		s.mu.retries = slices.DeleteFunc(s.mu.retries, s.answeredLocked)
	}
	s.mu.retries = append(s.mu.retries, one)
	s.addRetrierLocked()
}

// answeredLocked reports whether a renewal has its answer.
func (s *keepAliveStream) answeredLocked(one *renewal) bool {
	queue := s.mu.pending[one.id]
	return len(queue) == 0 || queue[0].number > one.number
}

// addRetrierLocked starts a routineRetry if mostAlone allows it. Each attempt may wait for a member that hangs, so the
// attempts run concurrently.
func (s *keepAliveStream) addRetrierLocked() {
	if s.ctx.Err() == nil && (s.mu.retriers == 0 || s.r.p.retriers.TryAcquire(1)) {
		s.mu.retriers++
		s.running.Go(s.routineRetry)
	}
}

// routineRetry repeats renewals until none is left.
func (s *keepAliveStream) routineRetry() {
	for one := s.nextRetry(); one != nil; one = s.nextRetry() {
		one.finish(s.r.alone(s.ctx, one.id))
	}
}

// nextRetry returns the next renewal to repeat. If it returns nil, routineRetry must return.
func (s *keepAliveStream) nextRetry() (one *renewal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.mu.retries) > 0 && s.answeredLocked(s.mu.retries[0]) {
		s.mu.retries = s.mu.retries[1:]
	}
	if len(s.mu.retries) == 0 || s.ctx.Err() != nil {
		if s.mu.retriers--; s.mu.retriers > 0 {
			s.r.p.retriers.Release(1)
		}
		return nil
	}
	if one, s.mu.retries = s.mu.retries[0], s.mu.retries[1:]; len(s.mu.retries) > 0 {
		s.addRetrierLocked() // other streams may have finished their retries
	}
	return one
}
