package lessor

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
)

// renewEach renews leases on a stream of their own, and waits for all answers.
func (m *leader) renewEach(ctx context.Context, all []Renewal, answer func(*Renewal) error) error {
	s := m.NewStream(ctx, func() {})
	return s.Close(s.RenewEach(all, func(id, ttl int64) error { return answer(&Renewal{ID: id, TTL: ttl}) }))
}

// recorded is a Stream that records its answers. It needs a bubble of synctest.
type recorded struct {
	*Stream
	t       *testing.T
	ttls    map[int64][]int64
	stopped bool
}

func (m *leader) record() *recorded {
	s := &recorded{t: m.t, ttls: map[int64][]int64{}}
	s.Stream = m.NewStream(m.t.Context(), func() { s.stopped = true })
	return s
}

func (s *recorded) answer(id, ttl int64) error {
	s.ttls[id] = append(s.ttls[id], ttl)
	return nil
}

func (s *recorded) renew(id int64) {
	require.NoError(s.t, s.RenewEach([]Renewal{{ID: id}}, s.answer))
	synctest.Wait()
}

// atFollower returns a stream at a follower. Batches renew the leases in healthy. A single renewal blocks until it
// receives its error from results; nil gives a TTL of 99.
func atFollower(t *testing.T) (s *recorded, healthy map[int64]int64, results chan error) {
	m := lead(t, 2)
	m.follow(2)
	healthy, results = map[int64]int64{}, make(chan error)
	m.c.RenewBatch = func(_ context.Context, _ []string, ids []int64) (ttls []int64, _ error) {
		for _, id := range ids {
			ttls = append(ttls, healthy[id])
		}
		return ttls, nil
	}
	m.c.Renew = func(ctx context.Context, _ []string, _ int64) (int64, error) {
		select {
		case err := <-results:
			if err != nil {
				return 0, err
			}
			return 99, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return m.record(), healthy, results
}

func TestStream_RenewsWhileExpiredLeasesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t)
		for id := range int64(2 * maxWorkers) {
			m.grant(id+1, 2)
		}
		m.grant(100, 60)
		m.tick()
		m.now.Add(int64(3 * time.Second))
		s := m.record()
		for id := range int64(2 * maxWorkers) {
			s.renew(id + 1)
		}
		s.renew(100)
		require.Equal(t, map[int64][]int64{100: {60}}, s.ttls)
		time.AfterFunc(time.Second, func() { m.tick() })
		require.NoError(t, s.Close(nil))
		for id := range int64(2 * maxWorkers) {
			require.Equal(t, []int64{0}, s.ttls[id+1])
		}
	})
}

func TestStream_ForwardsWhileAllWorkersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, healthy, _ := atFollower(t)
		healthy[100] = 60
		for id := range int64(101) {
			s.renew(id)
		}
		require.Equal(t, maxWorkers, s.mu.workers)
		require.ErrorIs(t, s.Close(errs.Stopped), errs.Stopped)
		require.Equal(t, map[int64][]int64{100: {60}}, s.ttls)
	})
}

// The ID is granted again while the answer for the expired lease is in flight.
func TestStream_SendsNoStaleAnswer(t *testing.T) {
	for batch, want := range map[int64][]int64{60: {60, 60}, 0: {0, 99}} {
		synctest.Test(t, func(t *testing.T) {
			s, healthy, results := atFollower(t)
			s.renew(1)
			healthy[1] = batch
			s.renew(1)
			results <- errs.LeaseNotFound
			close(results)
			require.NoError(t, s.Close(nil))
			require.Equal(t, want, s.ttls[1])
			require.Empty(t, s.slots)
			require.Empty(t, s.mu.leases)
		})
	}
}

// holdBatches makes each forwarded batch send a channel, and wait for the TTL of its only lease on it.
func (s *recorded) holdBatches() <-chan chan int64 {
	batches := make(chan chan int64, 10)
	s.l.c.RenewBatch = func(ctx context.Context, _ []string, _ []int64) ([]int64, error) {
		result := make(chan int64)
		batches <- result
		select {
		case ttl := <-result:
			return []int64{ttl}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return batches
}

// Two batches renew the same lease. A worker does not find it.
func TestStream_AnswersOverlappingBatchesOnce(t *testing.T) {
	type result struct{ batch, ttl int64 }
	for name, c := range map[string]struct {
		results []result
		want    []int64
	}{
		"in order":           {[]result{{0, 10}, {1, 20}}, []int64{10, 20}},
		"overtaken":          {[]result{{1, 20}, {0, 10}}, []int64{20, 20}},
		"revoked":            {[]result{{0, 10}, {1, 0}}, []int64{10, 0}},
		"revoked, overtaken": {[]result{{1, 0}, {0, 10}}, []int64{0, 0}},
		"granted, overtaken": {[]result{{1, 20}, {0, 0}}, []int64{20, 20}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, _, _ := atFollower(t)
				s.l.c.Renew = func(context.Context, []string, int64) (int64, error) { return 0, errs.LeaseNotFound }
				held, began := s.holdBatches(), time.Now()
				s.renew(1)
				require.Equal(t, overlapAfter, time.Since(began))
				s.renew(1)
				batches := []chan int64{<-held, <-held}
				for _, r := range c.results {
					batches[r.batch] <- r.ttl
					synctest.Wait()
				}
				require.NoError(t, s.Close(nil))
				require.Equal(t, c.want, s.ttls[1])
				require.Empty(t, s.slots)
				require.Empty(t, s.mu.leases)
			})
		})
	}
}

func TestStream_ReportsTheErrorOfASlowBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := atFollower(t)
		s.holdBatches()
		s.renew(1)
		require.ErrorIs(t, s.Close(nil), errs.Timeout)
		require.True(t, s.stopped)
		require.Empty(t, s.ttls)
	})
}

func TestStream_IgnoresTheErrorOfAnOvertakenBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := atFollower(t)
		held := s.holdBatches()
		s.renew(1)
		s.renew(1)
		<-held // it times out
		second := <-held
		second <- 10
		require.NoError(t, s.Close(nil))
		require.Equal(t, []int64{10, 10}, s.ttls[1])
	})
}

func TestStream_RenewsWhileACheckpointWaitsForTheDisk(t *testing.T) {
	m := lead(t)
	m.grant(1, 10)
	m.grant(2, 10)
	m.pass(3 * time.Second)
	m.checkpointed(1)
	m.checkpointed(2)
	m.grant(3, shortTTL-1)
	m.grant(4, 10)

	m.disk.Lock()
	release := sync.OnceFunc(m.disk.Unlock)
	defer release()
	defer time.AfterFunc(20*time.Second, release).Stop() // a stream that blocks must not hang the test
	s, answered := m.NewStream(t.Context(), func() {}), make(chan int64, 8)
	for _, batch := range [][]Renewal{{{ID: 1}}, {{ID: 2}, {ID: 3}}, {{ID: 4}}} {
		require.NoError(t, s.RenewEach(batch, func(id, _ int64) error {
			answered <- id
			return nil
		}))
		m.wait(func() bool { return m.left(batch[0].ID) == 10*time.Second })
	}
	require.ElementsMatch(t, []int64{3, 4}, []int64{<-answered, <-answered})
	require.Empty(t, answered, "the log lacks the full TTL of the other leases")
	release()
	require.NoError(t, s.Close(nil))
	require.Len(t, answered, 2)
}

func TestStream_BlocksAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, results := atFollower(t)
		for some := range slices.Chunk(make([]Renewal, maxDeferred), 1000) {
			require.NoError(t, s.RenewEach(some, s.answer))
		}
		done := make(chan error, 1)
		go func() { done <- s.RenewEach([]Renewal{{}}, s.answer) }()
		synctest.Wait()
		require.Empty(t, done)
		close(results)
		require.NoError(t, s.Close(<-done))
		require.Len(t, s.ttls[0], maxDeferred+1)
	})
}

func TestStream_ReportsTheErrorOfAWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := atFollower(t)
		s.renew(1)
		synctest.Sleep(time.Minute)
		require.True(t, s.stopped)
		require.ErrorIs(t, s.Close(errs.Canceled), errs.Timeout)
	})
}

// A follower waits for a deferred renewal only until its request timeout, and then ends the stream.
func TestRenewHere_PassesTheExpiredLeasesOfABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t)
		ids := make([]int64, 1000)
		for i := range ids {
			ids[i] = int64(len(ids) - i) // leases of equal priority are revoked in the order of their IDs
			m.grant(ids[i], 2)
			m.tick()
		}
		m.now.Add(int64(5 * time.Second))
		_, err := m.RenewBatchHere(t.Context(), ids)
		require.NoError(t, err)
		results := make(chan error, maxWorkers)
		for _, id := range ids[:maxWorkers] {
			go func() {
				_, err := m.RenewHere(t.Context(), id)
				results <- err
			}()
		}
		synctest.Wait()
		_, err = m.RenewBatchHere(t.Context(), ids) // a later batch must not undo the priority
		require.NoError(t, err)
		m.tick()
		synctest.Wait()
		require.Equal(t, maxWorkers, len(results), "answers after one round of revocations")
		require.ErrorIs(t, <-results, errs.LeaseNotFound)
	})
}

func TestStream_OutlastsATimeoutWhileOtherLeasesAreRenewed(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *recorded{
		"leader": func(t *testing.T) *recorded {
			m := lagging(t)
			m.submitRevoke(1)
			m.commit(1)
			return m.leader.record()
		},
		"follower": func(t *testing.T) *recorded {
			s, healthy, _ := atFollower(t)
			healthy[2] = 100
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := open(t)
				s.renew(1)
				for range 20 {
					time.Sleep(7 * time.Second)
					s.renew(2)
				}
				require.NoError(t, s.ctx.Err())
				require.Error(t, s.Close(nil), "without other renewals, the timeout ends the stream")
				require.Equal(t, map[int64][]int64{2: slices.Repeat([]int64{100}, 20)}, s.ttls)
			})
		})
	}
}
