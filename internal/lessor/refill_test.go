package lessor

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
)

// stalled returns a leader with two leases of 10 seconds. Only lease 1 has a checkpoint. The disk blocks until release is called.
func stalled(t *testing.T) (m *leader, release func()) {
	m = lead(t)
	m.grant(1, 10)
	m.pass(3 * time.Second)
	m.checkpointed(1)
	m.grant(2, 10)
	m.disk.Lock()
	release = sync.OnceFunc(m.disk.Unlock)
	t.Cleanup(release)
	return m, release
}

// confirm records that the member still leads. Raft does not tick in these tests.
func (m *leader) confirm() {
	c := m.c.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.keeper.ConfirmLeader(c.now())
}

// renewAndCancel renews a lease without waiting for the log.
func (m *leader) renewAndCancel(id int64) error {
	ctx, cancel := context.WithCancel(m.t.Context())
	cancel()
	_, err := m.RenewHere(ctx, id)
	return err
}

// refills returns the pending refills.
func (m *leader) refills() (all []*refill) {
	c := m.c.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.mu.refills {
		all = append(all, f)
	}
	return all
}

func TestRefill_IsSharedAndOutlivesItsRenewals(t *testing.T) {
	m, release := stalled(t)
	require.ErrorIs(t, m.renewAndCancel(1), errs.Canceled)
	first := m.refills()[0]
	require.ErrorIs(t, m.renewAndCancel(1), errs.Canceled, "the repeated renewal must wait, too")
	require.Same(t, first, m.refills()[0])
	release()
	<-first.done
	require.NoError(t, m.renewAndCancel(1), "the log has the full TTL")
	require.Empty(t, m.refills())
}

func TestRefill_IsNotSharedAfterALowerCheckpoint(t *testing.T) {
	m, _ := stalled(t)
	require.ErrorIs(t, m.renewAndCancel(1), errs.Canceled)
	m.pass(8 * time.Second)
	require.ErrorIs(t, m.renewAndCancel(1), errs.Canceled)
	require.Len(t, m.refills(), 2)
}

func TestRefill_CountsOnlyIfAppliedInTheSameTerm(t *testing.T) {
	m, _ := stalled(t)
	m.pass(2 * time.Second) // the lower checkpoint of lease 2 waits for the disk
	require.ErrorIs(t, m.renewAndCancel(2), errs.Canceled)
	key := m.refills()[0].keys[0]
	for term, err := range map[uint64]error{key.term: errs.Timeout, key.term - 1: nil} {
		f := refill{clock: m.c.Clock, keys: []refillKey{{term, key.id, key.mark}}, done: make(chan struct{})}
		f.Done(nil, err)
		require.ErrorIs(t, m.renewAndCancel(2), errs.Canceled)
	}
}

// Lease 2 needs no checkpoint at first, but waits with lease 1.
func TestRenewBatchHere_WaitsForOneSlowWrite(t *testing.T) {
	m, release := stalled(t)
	results := make(chan []int64, 1)
	go func() {
		ttls, err := m.RenewBatchHere(t.Context(), []int64{1, 2})
		assert.NoError(t, err)
		results <- ttls
	}()
	m.wait(func() bool { return len(m.refills()) > 0 })
	for range 2 {
		m.pass(refreshInterval)
		m.wait(func() bool { return m.left(2) == 10*time.Second })
	}
	m.confirm()
	release()
	require.Equal(t, []int64{10, 10}, <-results)
}

// behindLongApply returns a model with a stalled apply stage. The refill for a renewal of lease 1 is the only pending entry.
func behindLongApply(t *testing.T) (*model, <-chan int64) {
	m := newModel(t)
	m.submitGrant(1, 6)
	m.commit(1)
	m.run(2 * time.Second)
	m.stallApply()
	m.commit(1)
	return m, m.startRenewal(1)
}

// The stall lasts longer than the lease, and than the timeout of a proposal.
func TestRefill_IsAnsweredAtItsCommitDuringALongApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ttl := behindLongApply(t)
		m.step(true)
		require.Empty(t, ttl, "the refill is not committed")
		for range 10 {
			m.commit(len(m.pending()))
			m.step(true)
			require.Len(t, ttl, 1)
			require.EqualValues(t, 6, <-ttl)
			require.NoError(t, m.renewAndCancel(1), "the next renewal needs no write")
			m.run(3 * time.Second)
			ttl = m.startRenewal(1)
		}
		m.resumeApply()
		m.commit(len(m.pending()))
		require.EqualValues(t, 6, <-ttl)
	})
}

func TestRefill_IsNotCommittedByAnotherEntryAtItsIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ttl := behindLongApply(t)
		m.depose(0)
		m.elect()
		m.step(true)
		require.Empty(t, ttl)
	})
}

// A select picks either of the two closed channels.
func TestAwaitRefills_IgnoresATimeoutAfterTheCommit(t *testing.T) {
	closed := make(chan struct{})
	close(closed)
	refills := slices.Repeat([]*refill{{done: closed, committed: closed, err: context.DeadlineExceeded}}, 50)
	require.NoError(t, lead(t).awaitRefills(t.Context(), refills, nil))
}
