package lessor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
)

// The name of a subtest has its seed. The seed fixes the random choices, but not the order of the goroutines.
func TestLessor_KeepsRenewedLeasesUnderRandomFaults(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &randomRun{model: newModel(t), rng: rand.New(rand.NewPCG(seed, 0))}
				for range 2 * time.Minute / interval {
					r.disturb()
					r.disturbApply()
					r.changeLeases()
					r.renew()
				}
				r.finish()
			})
		})
	}
}

// randomIDs is the number of lease IDs. They are granted again and again.
const randomIDs = 6

// randomRun drives a model with random requests and faults.
type randomRun struct {
	*model
	rng     *rand.Rand
	clients [3]*client
	grants  [randomIDs]int64 // the number of grants of each ID
	stalled int              // steps until the next commit
	paused  int              // steps until raft ticks again
}

// oneIn reports true with a probability of 1/n.
func (r *randomRun) oneIn(n int) bool { return r.rng.IntN(n) == 0 }

// disturb lets one interval pass, with slow commits, missed ticks and changes of the leader.
func (r *randomRun) disturb() {
	pending := len(r.pending())
	r.stalled, r.paused = r.stalled-1, r.paused-1
	switch {
	case !r.c.Replica.Status().IsLeader:
		if r.oneIn(5) {
			r.elect()
		}
	case r.oneIn(300):
		r.depose(r.rng.IntN(pending + 1))
	case r.oneIn(300):
		r.paused = r.rng.IntN(20)
	case r.stalled <= 0 && pending > 0:
		r.commit(1 + r.rng.IntN(pending))
		if r.oneIn(30) {
			r.stalled = 80 // proposals time out
		} else if r.oneIn(4) {
			r.stalled = r.rng.IntN(30)
		}
	}
	r.step(r.paused <= 0 && r.c.Replica.Status().IsLeader) // a follower would campaign at a time that the seed does not fix
}

// disturbApply may begin or end a stall of the apply stage.
func (r *randomRun) disturbApply() {
	if r.stall.Load() == nil && r.oneIn(50) {
		r.stallApply()
	} else if r.oneIn(40) {
		r.resumeApply()
		r.check()
	}
}

// changeLeases may revoke a lease, grant it, or do both.
func (r *randomRun) changeLeases() {
	id := r.rng.Int64N(randomIDs) + 1
	revoke := r.oneIn(30)
	if revoke {
		r.submitRevoke(id)
	}
	if (revoke || r.live(id) == nil) && r.oneIn(2) {
		r.grants[id-1]++
		r.submitGrant(id, 2+r.grants[id-1]%13)
	}
}

// renew may send renewals on a stream, or cancel the stream.
func (r *randomRun) renew() {
	i := r.rng.IntN(len(r.clients))
	if r.clients[i] == nil {
		r.clients[i] = r.connect()
	}
	switch c := r.clients[i]; {
	case c.failed.Load() || r.oneIn(15):
		c.cancel()
		c.close()
		r.clients[i] = nil
	case r.oneIn(4) && !c.busy.Load():
		ids := make([]int64, 1+r.rng.IntN(3))
		for i := range ids {
			ids[i] = r.rng.Int64N(randomIDs) + 1
		}
		c.send(ids)
	}
	r.check()
}

// finish ends the faults. All renewals must then be answered, and the Clock must have no state for them.
func (r *randomRun) finish() {
	r.resumeApply()
	r.check()
	if !r.c.Replica.Status().IsLeader {
		r.elect()
	}
	for range 20 * time.Second / interval { // all leases expire
		r.commit(len(r.pending()))
		r.step(true)
	}
	for _, c := range r.clients {
		if c != nil {
			require.True(r.t, c.failed.Load() || len(c.slots) == 0, "a renewal still waits")
			c.close()
		}
	}
	r.check()
	require.Zero(r.t, r.c.View().Leases.Len())
	require.Empty(r.t, r.refills())
	require.Empty(r.t, r.c.Clock.mu.ended)
	require.Empty(r.t, r.c.Clock.mu.decisions.last)
	require.Empty(r.t, r.c.Clock.mu.decisions.lastExpiry)
	require.Empty(r.t, r.c.Clock.mu.revocations)
	require.NotZero(r.t, r.c.Clock.Counts().Renewed)
}

// client is a keep-alive stream. It checks that each renewal gets one answer, in the order of its lease.
type client struct {
	*Stream
	m            *model
	cancel       context.CancelFunc
	busy, failed atomic.Bool
	batches      int
	waiting      map[int64][]int // the batches of the unanswered renewals by lease, oldest first; guarded by Stream.mu
}

func (m *model) connect() *client {
	c := &client{m: m, waiting: map[int64][]int{}}
	var ctx context.Context
	ctx, c.cancel = context.WithCancel(m.t.Context())
	c.Stream = m.NewStream(ctx, func() { c.failed.Store(true) })
	return c
}

// send renews leases on a new goroutine.
func (c *client) send(ids []int64) {
	c.batches++
	batch, all, requests := c.batches, make([]Renewal, len(ids)), map[int64]request{}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, id := range ids {
		all[i].ID, requests[id] = id, c.m.request(id)
		c.waiting[id] = append(c.waiting[id], batch)
	}
	c.busy.Store(true)
	c.running.Go(func() {
		defer c.busy.Store(false)
		if err := c.RenewEach(all, func(id, ttl int64) error {
			if slices.Index(c.waiting[id], batch) != 0 {
				return fmt.Errorf("lease %d: an answer for batch %d, but the batches %v wait", id, batch, c.waiting[id])
			}
			c.waiting[id] = c.waiting[id][1:]
			c.m.record(requests[id], ttl)
			return nil
		}); err != nil {
			c.fail(err)
		}
	})
}

// close checks that the stream has answered all renewals, or has ended with an error after which clients retry.
func (c *client) close() {
	if err := c.Close(nil); err != nil {
		retried := []error{errs.Canceled, errs.Timeout, errs.TimeoutWaitAppliedIndex, errs.NoLeader}
		assert.True(c.m.t, slices.ContainsFunc(retried, func(e error) bool { return errors.Is(err, e) }), "the stream ended with: %v", err)
		return
	}
	for id, batches := range c.waiting {
		assert.Empty(c.m.t, batches, "unanswered renewals of lease %d", id)
	}
}
