package lessor

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/internal/lease"
)

func connections(n int) func() int { return func() int { return n } }

// startRenewal renews a lease on a new stream. The answer must have the ID as its TTL.
func (m *leader) startRenewal(ctx context.Context, id int64) <-chan error {
	result := make(chan error, 1)
	go func() {
		result <- m.renewEach(ctx, []Renewal{{ID: id}}, func(r *Renewal) error {
			assert.Equal(m.t, [2]int64{id, id}, [2]int64{r.ID, r.TTL})
			return nil
		})
	}()
	synctest.Wait()
	return result
}

// busyFollower returns a follower with mergeFrom unanswered batches. Batches that begin with lease 1 block until they are
// cancelled. Lease 2 has a long TTL. requests counts the other batches.
func busyFollower(t *testing.T) (m *leader, requests *atomic.Int64) {
	m, requests = lead(t, 2), new(atomic.Int64)
	m.grant(2, shortTTL)
	m.follow(2)
	m.c.RenewBatch = func(ctx context.Context, _ []string, ids []int64) ([]int64, error) {
		if ids[0] == 1 {
			<-ctx.Done()
		} else {
			requests.Add(1)
		}
		return ids, ctx.Err()
	}
	for range mergeFrom {
		m.startRenewal(t.Context(), 1)
	}
	return m, requests
}

func TestRenewEach_MergesStreamsWhileBatchesAreBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, requests := busyFollower(t)
		began := time.Now()
		var results []<-chan error
		for id := range int64(lease.MostCheckpoints + 1) {
			results = append(results, m.startRenewal(t.Context(), id+3))
		}
		for _, result := range results {
			require.NoError(t, <-result)
		}
		require.EqualValues(t, 2, requests.Load())
		require.Equal(t, (mergeFrom+1)*mergeDelay, time.Since(began))
	})
}

func TestRenewEach_MergesShortAndLongLeasesSeparately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, requests := busyFollower(t)
		short, long := m.startRenewal(t.Context(), 3), m.startRenewal(t.Context(), 2)
		require.NoError(t, <-short)
		require.NoError(t, <-long)
		require.EqualValues(t, 2, requests.Load())
	})
}

func TestRenewEach_CancelsOnlyItsOwnPartOfABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := busyFollower(t)
		ctx, cancel := context.WithCancel(t.Context())
		first, second := m.startRenewal(ctx, 3), m.startRenewal(t.Context(), 4)
		cancel()
		require.ErrorIs(t, <-first, errs.Canceled)
		require.NoError(t, <-second)
		require.ErrorIs(t, <-m.startRenewal(ctx, 3), errs.Canceled)
		require.NoError(t, <-m.startRenewal(t.Context(), 4))
	})
}

func TestMerger_ReturnsErrorsWithoutDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMerger(func(context.Context, []Renewal) error { return errs.NoLeader }, connections(1))
		began := time.Now()
		for range mergeFrom + 1 {
			require.ErrorIs(t, m.renew(t.Context(), []Renewal{{ID: 1}}), errs.NoLeader)
		}
		require.Zero(t, time.Since(began), "answered batches do not count")
	})
}

func TestMerger_TheLastStreamWaitsForTheCancelledRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var ended atomic.Bool
		m := newMerger(func(ctx context.Context, _ []Renewal) error {
			cancel()
			<-ctx.Done()
			synctest.Wait()
			ended.Store(true)
			return ctx.Err()
		}, connections(1))
		require.ErrorIs(t, m.renew(ctx, []Renewal{{ID: 1}}), errs.Canceled)
		require.True(t, ended.Load())
	})
}

func TestMerger_SealsACancelledBatch(t *testing.T) {
	var m merger
	b := &batch{waiters: 1, done: make(chan struct{})}
	b.cancel = func() { close(b.done) }
	m.mu.open = b
	m.leave(b)
	require.Nil(t, m.mu.open)
}

// The stream starts batches faster than four connections can finish them.
func TestMerger_CollectsRenewalsWhileAllConnectionsAreBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const write = 2 * time.Second
		s, _, _ := atFollower(t)
		pool := make(chan struct{}, 4)
		s.l.short.connections = connections(cap(pool))
		s.l.c.RenewBatch = func(_ context.Context, _ []string, ids []int64) ([]int64, error) {
			pool <- struct{}{}
			assert.Less(t, len(pool), cap(pool), "a connection is left to the other merger")
			time.Sleep(write)
			<-pool
			return ids, nil
		}
		for id := range int64(100) {
			s.renew(id + 1)
		}
		sent := time.Now()
		require.NoError(t, s.Close(nil))
		require.Len(t, s.ttls, 100)
		require.Less(t, time.Since(sent), 2*write)
	})
}
