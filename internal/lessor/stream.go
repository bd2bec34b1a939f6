package lessor

import (
	"context"
	"errors"
	"sync"

	"etcd.alt/api/errs"
	"etcd.alt/internal/proposer"
)

const (
	// maxDeferred limits the deferred renewals of a Stream. At the limit, RenewEach blocks.
	maxDeferred = 10_000
	// maxWorkers limits the goroutines of a Stream. At a follower, each needs a connection to the leader.
	maxWorkers = 16
)

// Answer sends the result of a renewal to the client. A lease that does not exist has a TTL of 0.
type Answer func(id, ttl int64) error

// Stream renews the leases of one keep-alive stream. If a batch cannot renew a lease, for example an expired one, the
// renewal is deferred: a worker answers it, and later renewals do not wait. Only one goroutine may call the methods.
type Stream struct {
	l       *Lessor
	ctx     context.Context
	cancel  context.CancelFunc
	onError func()
	failed  sync.Once
	err     error         // the first error; set in failed
	slots   chan struct{} // has an element for each deferred renewal
	workers sync.WaitGroup
	mu      struct {
		sync.Mutex // also held during each Answer
		leases     map[int64]*deferred
		queue      []*deferred // the leases that wait for a worker
		workers    int
	}
}

// deferred has the deferred renewals of one lease, oldest first. Once it is empty, it is not used again.
type deferred struct {
	id      int64
	answers []Answer
}

// NewStream returns a Stream. The first error cancels all renewals and calls onError. The caller must call Close.
func (l *Lessor) NewStream(ctx context.Context, onError func()) *Stream {
	s := &Stream{l: l, onError: onError, slots: make(chan struct{}, maxDeferred)}
	s.ctx, s.cancel = context.WithCancel(ctx)
	s.mu.leases = map[int64]*deferred{}
	return s
}

// Close waits for the workers and returns the first error. If err is nil, they answer all deferred renewals first.
// Otherwise they are cancelled.
func (s *Stream) Close(err error) error {
	if err != nil {
		s.fail(err)
	}
	s.workers.Wait()
	s.cancel()
	return s.err
}

func (s *Stream) fail(err error) {
	s.failed.Do(func() {
		s.err = err
		s.cancel()
		s.onError()
	})
}

// RenewEach renews at most lease.MostCheckpoints leases, here or at the leader. It overwrites all. answer is called once
// for each renewal, possibly after RenewEach has returned. Answers are not concurrent, and those for one lease keep their
// order. Each is sent as soon as possible, because clients count the TTL from the answer.
func (s *Stream) RenewEach(all []Renewal, answer Answer) error {
	for len(all) > 0 {
		err := s.l.renewBatch(s.ctx, all)
		if errors.Is(err, errs.NotPrimaryLessor) {
			err = s.l.forwardMerged(s.ctx, all)
		}
		if err != nil {
			return err
		}
		rest, err := s.answerRenewed(all, answer)
		if err != nil {
			return err
		}
		if len(rest) == len(all) {
			break
		}
		all = rest // many of them may need a second checkpoint
	}
	for _, r := range all {
		select {
		case s.slots <- struct{}{}:
			s.enqueue(r.ID, answer)
		case <-s.ctx.Done():
			return proposer.ContextError(s.ctx)
		}
	}
	return nil
}

// answerRenewed answers the renewals that have a TTL, and returns the others.
func (s *Stream) answerRenewed(all []Renewal, answer Answer) ([]Renewal, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rest := all[:0]
	for _, r := range all {
		if r.TTL <= 0 {
			rest = append(rest, r)
			continue
		}
		// The ID may have been granted again. Earlier renewals share this result, so that no stale TTL of 0 follows it.
		if d := s.mu.leases[r.ID]; d != nil {
			if err := s.answerLocked(d, len(d.answers), r.TTL); err != nil {
				return nil, err
			}
		}
		if err := answer(r.ID, r.TTL); err != nil {
			return nil, err
		}
	}
	return rest, nil
}

// enqueue defers a renewal that has a slot.
func (s *Stream) enqueue(id int64, answer Answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.mu.leases[id]; d != nil {
		d.answers = append(d.answers, answer)
		return
	}
	d := &deferred{id, []Answer{answer}}
	s.mu.leases[id], s.mu.queue = d, append(s.mu.queue, d)
	if s.mu.workers < maxWorkers {
		s.mu.workers++
		s.workers.Go(s.routineWork)
	}
}

// routineWork renews the queued leases one by one. It returns when the queue is empty, or after an error.
func (s *Stream) routineWork() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.mu.queue) > 0 {
		d := s.mu.queue[0]
		s.mu.queue[0], s.mu.queue = nil, s.mu.queue[1:]
		if err := s.renewLocked(d); err != nil {
			s.fail(err)
			break
		}
	}
	s.mu.workers--
}

// renewLocked renews a lease and answers its deferred renewals. It releases the lock meanwhile.
func (s *Stream) renewLocked(d *deferred) error {
	if s.ctx.Err() != nil {
		return proposer.ContextError(s.ctx)
	}
	n := len(d.answers) // the result may be too old for renewals that arrive later
	if n == 0 {
		return nil
	}
	s.mu.Unlock()
	ttl, err := s.l.Renew(s.ctx, d.id)
	s.mu.Lock()
	switch {
	case len(d.answers) == 0: // a batch has renewed the lease
		return nil
	case err != nil && !errors.Is(err, errs.LeaseNotFound):
		return err
	case len(d.answers) > n:
		s.mu.queue = append(s.mu.queue, d)
	}
	return s.answerLocked(d, n, ttl)
}

// answerLocked answers the n oldest renewals of a lease, and frees their slots.
func (s *Stream) answerLocked(d *deferred, n int, ttl int64) error {
	answers := d.answers[:n]
	if d.answers = d.answers[n:]; len(d.answers) == 0 {
		delete(s.mu.leases, d.id)
	}
	for _, answer := range answers {
		<-s.slots
		if err := answer(d.id, ttl); err != nil {
			return err
		}
	}
	return nil
}
