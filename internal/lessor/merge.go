package lessor

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"etcd.alt/internal/lease"
	"etcd.alt/internal/proposer"
)

const (
	// mergeFrom is the number of unanswered batches from which a new batch waits for the renewals of other streams.
	mergeFrom = 4
	// mergeDelay is the length of that wait for each unanswered batch. The merger waits for an answer only if its share
	// of the connections is busy: leases could expire while earlier batches wait for the leader's log.
	mergeDelay = time.Millisecond
	// shortTTL is the TTL in seconds below which a lease needs no checkpoints, if it is renewed after a third of its TTL.
	// Such leases are merged separately, so that they do not wait for the checkpoints of longer leases.
	shortTTL = 5
	// fullWeight is the size of merger.sending. A batch acquires a fraction, because the number of connections can change.
	fullWeight = 1 << 40
)

// isLong reports whether a lease exists and has a TTL of at least shortTTL.
func isLong(leases *lease.View, id int64) bool {
	one, _ := leases.Get(id)
	return one.TTL >= shortTTL
}

// forwardMerged is like forwardBatch, but may share the request with other streams.
func (l *Lessor) forwardMerged(ctx context.Context, all []Renewal) error {
	leases := l.c.View().Leases
	if slices.ContainsFunc(all, func(r Renewal) bool { return isLong(leases, r.ID) }) {
		return l.long.renew(ctx, all)
	}
	return l.short.renew(ctx, all)
}

// merger merges the renewals that a follower forwards for different streams.
type merger struct {
	forward     func(context.Context, []Renewal) error
	connections func() int
	sending     *semaphore.Weighted
	mu          struct {
		sync.Mutex
		open       *batch // accepts more renewals; may be nil
		unanswered int    // batches, including those not sent yet
	}
}

func newMerger(forward func(context.Context, []Renewal) error, connections func() int) *merger {
	return &merger{forward: forward, connections: connections, sending: semaphore.NewWeighted(fullWeight)}
}

// batch is one request to the leader.
type batch struct {
	all     []Renewal
	waiters int // guarded by merger.mu
	cancel  context.CancelFunc
	done    chan struct{} // closed when err and the TTLs in all are set
	err     error
}

// renew sets the TTLs in all. An error of the request concerns all streams in the batch.
func (m *merger) renew(ctx context.Context, all []Renewal) error {
	b, offset := m.join(all)
	defer m.leave(b)
	select {
	case <-b.done:
		copy(all, b.all[offset:])
		return b.err
	case <-ctx.Done():
		return proposer.ContextError(ctx)
	}
}

// join appends renewals to a batch that has not been sent, and returns their offset in it.
func (m *merger) join(all []Renewal) (b *batch, offset int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if b = m.mu.open; b == nil || len(b.all)+len(all) > lease.MostCheckpoints {
		ctx, cancel := context.WithCancel(context.Background())
		b = &batch{cancel: cancel, done: make(chan struct{})}
		go m.routineSend(ctx, b, m.mu.unanswered)
		m.mu.open = b
		m.mu.unanswered++
	}
	offset = len(b.all)
	b.all = append(b.all, all...)
	b.waiters++
	return b, offset
}

// leave cancels a batch if no other stream waits for it. It then waits for routineSend, which must not outlive the streams.
func (m *merger) leave(b *batch) {
	m.mu.Lock()
	b.waiters--
	last := b.waiters == 0
	if last {
		m.sealLocked(b)
	}
	m.mu.Unlock()
	if last {
		b.cancel()
		<-b.done
	}
}

// sealLocked prevents more renewals from joining a batch.
func (m *merger) sealLocked(b *batch) {
	if m.mu.open == b {
		m.mu.open = nil
	}
}

// routineSend forwards a batch. ahead is the number of earlier batches that are unanswered.
func (m *merger) routineSend(ctx context.Context, b *batch, ahead int) {
	if ahead >= mergeFrom {
		select {
		case <-time.After(time.Duration(ahead) * mergeDelay):
		case <-ctx.Done():
		}
	}
	// The batch collects renewals until it has a connection. A quarter of the connections is left to the other merger.
	weight := fullWeight / int64(max(m.connections()*3/4, 1))
	b.err = m.sending.Acquire(ctx, weight)
	m.mu.Lock()
	m.sealLocked(b)
	m.mu.Unlock()
	if b.err == nil {
		b.err = m.forward(ctx, b.all)
		m.sending.Release(weight)
	}
	m.mu.Lock()
	m.mu.unanswered--
	m.mu.Unlock()
	close(b.done)
}
