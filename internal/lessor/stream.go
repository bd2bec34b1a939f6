package lessor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/proposer"
)

const (
	// maxDeferred limits the deferred renewals of a Stream. At the limit, RenewEach blocks. It leaves room for a
	// full batch beside 10,000 expired leases.
	maxDeferred = 10_000 + lease.MostCheckpoints
	// maxWorkers limits the goroutines of a Stream that renew single leases. At a follower, each needs a connection to the leader.
	maxWorkers = 16
	// overlapAfter is how long a batch may delay the next one. Without this limit, a renewal could wait for two writes to a
	// slow log: that of the batch before, and its own.
	overlapAfter = 200 * time.Millisecond
)

// Answer sends the result of a renewal to the client. A lease that does not exist has a TTL of 0.
type Answer func(id, ttl int64) error

// Stream renews the leases of one keep-alive stream. Only one goroutine may call the methods.
//
// If a batch must wait for the log or for the leader, its renewals are deferred, and it runs on a goroutine of its own. If
// it cannot renew a lease, for example an expired one, a worker renews that lease alone.
type Stream struct {
	l       *Lessor
	ctx     context.Context
	cancel  context.CancelFunc
	onError func()
	failed  sync.Once
	err     error          // the first error; set in failed
	slots   chan struct{}  // has an element for each deferred renewal
	running sync.WaitGroup // the batches and the workers
	mu      struct {
		sync.Mutex // also held during each Answer
		leases     map[int64]*deferred
		queue      []*deferred // the leases that wait for a worker
		workers    int
		renewed    int // the number of answers with a TTL
	}
}

// deferred has the deferred renewals of one lease, oldest first. Once it is empty, it is not used again.
type deferred struct {
	id       int64
	answers  []Answer
	answered int  // the number of earlier renewals, which are answered
	queued   bool // the lease has been passed to the workers
}

// prefix is the first n deferred renewals of a lease, including the answered ones. A result may answer only the renewals
// that had arrived when its attempt began.
type prefix struct {
	*deferred
	n int
}

// arrived returns the renewals that have arrived so far.
func (d *deferred) arrived() prefix { return prefix{d, d.answered + len(d.answers)} }

// pending reports whether one of the renewals has no answer yet.
func (p prefix) pending() bool { return p.answered < p.n }

// NewStream returns a Stream. The first error cancels all renewals and calls onError. The caller must call Close.
func (l *Lessor) NewStream(ctx context.Context, onError func()) *Stream {
	s := &Stream{l: l, onError: onError, slots: make(chan struct{}, maxDeferred)}
	s.ctx, s.cancel = context.WithCancel(ctx)
	s.mu.leases = map[int64]*deferred{}
	return s
}

// Close waits for the goroutines and returns the first error. If err is nil, they answer all deferred renewals first.
// Otherwise they are cancelled.
func (s *Stream) Close(err error) error {
	if err != nil {
		s.fail(err)
	}
	s.running.Wait()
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
	if s.l.renewInMemory(all) {
		return s.answerAtOnce(all, answer)
	}
	waiting, err := s.deferAll(all, answer)
	if err != nil {
		return err
	}
	select { // the requests that arrive meanwhile form the next batch
	case <-s.startBatch(waiting):
	case <-time.After(overlapAfter):
		// The batch may wait for the checkpoint of a long lease, and its short leases could expire meanwhile.
		leases := s.l.c.View().Leases
		short := slices.DeleteFunc(slices.Clone(waiting), func(p prefix) bool { return isLong(leases, p.id) })
		if len(short) > 0 && len(short) < len(waiting) {
			s.startBatch(short)
		}
	}
	return nil
}

// startBatch calls runBatch on a new goroutine. The channel is closed when it has returned.
func (s *Stream) startBatch(waiting []prefix) <-chan struct{} {
	done := make(chan struct{})
	s.running.Go(func() {
		defer close(done)
		if err := s.runBatch(waiting); err != nil {
			s.fail(err)
		}
	})
	return done
}

// answerAtOnce answers renewals that were not deferred.
func (s *Stream) answerAtOnce(all []Renewal, answer Answer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range all {
		// The ID may have been granted again. Earlier renewals share this result, so that no stale TTL of 0 follows it.
		if d := s.mu.leases[r.ID]; d != nil {
			if err := s.answerLocked(d.arrived(), r.TTL); err != nil {
				return err
			}
		}
		s.mu.renewed++
		if err := answer(r.ID, r.TTL); err != nil {
			return err
		}
	}
	return nil
}

// deferAll blocks until each renewal has a slot. For each, it returns the prefix that ends with it.
func (s *Stream) deferAll(all []Renewal, answer Answer) ([]prefix, error) {
	for range all {
		select {
		case s.slots <- struct{}{}:
		case <-s.ctx.Done():
			return nil, proposer.ContextError(s.ctx)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting := make([]prefix, len(all))
	for i, r := range all {
		d := s.mu.leases[r.ID]
		if d == nil {
			d = &deferred{id: r.ID}
			s.mu.leases[r.ID] = d
		}
		d.answers = append(d.answers, answer)
		waiting[i] = d.arrived()
	}
	return waiting, nil
}

// runBatch renews leases together, and passes those that get no TTL to the workers.
func (s *Stream) runBatch(waiting []prefix) error {
	for len(waiting) > 0 {
		all := make([]Renewal, len(waiting))
		for i, p := range waiting {
			all[i].ID = p.id
		}
		err := s.l.renewBatch(s.ctx, all)
		if errors.Is(err, errs.NotPrimaryLessor) {
			err = s.l.forwardMerged(s.ctx, all)
		}
		if err != nil {
			return s.unlessAnswered(waiting, err)
		}
		if waiting, err = s.answerRenewed(waiting, all); err != nil {
			return err
		}
		if len(waiting) == len(all) { // otherwise many of them may only need a second checkpoint
			s.enqueue(waiting)
			break
		}
	}
	return nil
}

// unlessAnswered returns the error of a batch, or nil if later batches have answered all its renewals.
func (s *Stream) unlessAnswered(waiting []prefix, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.ContainsFunc(waiting, prefix.pending) {
		return nil
	}
	return err
}

// answerRenewed answers each prefix that has a TTL at its index in results, and returns the others.
func (s *Stream) answerRenewed(waiting []prefix, results []Renewal) ([]prefix, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var rest []prefix
	for i, p := range waiting {
		if ttl := results[i].TTL; ttl <= 0 {
			rest = append(rest, p)
		} else if err := s.answerLocked(p, ttl); err != nil {
			return nil, err
		}
	}
	return rest, nil
}

// enqueue passes leases to the workers.
func (s *Stream) enqueue(waiting []prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range waiting {
		if p.queued || !p.pending() {
			continue
		}
		p.queued, s.mu.queue = true, append(s.mu.queue, p.deferred)
		if s.mu.workers < maxWorkers {
			s.mu.workers++
			s.running.Go(s.routineWork)
		}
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
//
// The answer for an ended lease waits for the apply stage, and may time out behind a large delete. If other renewals have succeeded
// meanwhile, the lease is queued again, because the end of the stream would put those leases at risk.
func (s *Stream) renewLocked(d *deferred) error {
	if s.ctx.Err() != nil {
		return proposer.ContextError(s.ctx)
	}
	p, renewed := d.arrived(), s.mu.renewed
	if !p.pending() {
		return nil
	}
	s.mu.Unlock()
	ttl, err := s.l.Renew(s.ctx, d.id)
	s.mu.Lock()
	if s.mu.renewed > renewed && (errors.Is(err, errs.Timeout) || errors.Is(err, errs.TimeoutWaitAppliedIndex)) {
		s.mu.queue = append(s.mu.queue, d)
		return nil
	}
	if p.pending() && err != nil && !errors.Is(err, errs.LeaseNotFound) {
		return err
	}
	if d.arrived() != p {
		s.mu.queue = append(s.mu.queue, d)
	}
	return s.answerLocked(p, ttl)
}

// answerLocked answers the pending renewals of a prefix, and frees their slots.
func (s *Stream) answerLocked(p prefix, ttl int64) error {
	for p.pending() {
		answer := p.answers[0]
		p.answered++
		if p.answers = p.answers[1:]; len(p.answers) == 0 {
			delete(s.mu.leases, p.id)
		}
		<-s.slots
		if ttl > 0 {
			s.mu.renewed++
		}
		if err := answer(p.id, ttl); err != nil {
			return err
		}
	}
	return nil
}
