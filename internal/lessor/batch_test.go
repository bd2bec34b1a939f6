package lessor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
)

// follow makes another member the leader. It needs a bubble of synctest.
func (m *leader) follow(id uint64) {
	require.NoError(m.t, m.c.Replica.Deliver(&raftpb.Message{
		Type: new(raftpb.MsgHeartbeat), From: &id, To: new(uint64(1)), Term: new(m.c.Replica.Status().Term + 1),
	}))
	synctest.Wait()
}

// renewThree renews the leases 1 to 3, and returns the TTLs that were answered for each.
func (m *leader) renewThree() (ttls [3][]int64) {
	require.NoError(m.t, m.renewEach(m.t.Context(), []Renewal{{ID: 1}, {ID: 2}, {ID: 3}}, func(r *Renewal) error {
		ttls[r.ID-1] = append(ttls[r.ID-1], r.TTL)
		return nil
	}))
	return ttls
}

// A single renewal gives a TTL of 99 here, and does not find lease 3.
func TestRenewEach_ForwardsBatches(t *testing.T) {
	for name, c := range map[string]struct {
		batches [][]int64 // the answers of the leader; nil is an error
		want    [3][]int64
	}{
		"all renewed":       {[][]int64{{10, 20, 30}}, [3][]int64{{10}, {20}, {30}}},
		"one left":          {[][]int64{{10, 0, 30}, {0}}, [3][]int64{{10}, {99}, {30}}},
		"second checkpoint": {[][]int64{{0, 20, 0}, {10, 30}}, [3][]int64{{10}, {20}, {30}}},
		"not supported":     {[][]int64{{0, 0, 0}}, [3][]int64{{99}, {99}, {0}}},
		"retry":             {[][]int64{nil, {10, 20, 30}}, [3][]int64{{10}, {20}, {30}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := lead(t, 2)
				m.follow(2)
				m.c.Renew = func(_ context.Context, _ []string, id int64) (int64, error) {
					if id == 3 {
						return 0, errs.LeaseNotFound
					}
					return 99, nil
				}
				m.c.RenewBatch = func(_ context.Context, _ []string, ids []int64) (ttls []int64, err error) {
					if ttls, c.batches = c.batches[0], c.batches[1:]; ttls == nil {
						return nil, errs.NotPrimaryLessor
					}
					require.Len(t, ids, len(ttls))
					return ttls, nil
				}
				require.Equal(t, c.want, m.renewThree())
				require.Empty(t, c.batches)
			})
		})
	}
}

func TestRenewEach_MovesABatchToTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t, 2, 3)
		m.follow(2)
		m.c.Renew = func(context.Context, []string, int64) (int64, error) { return 99, nil }
		m.c.RenewBatch = func(ctx context.Context, urls []string, ids []int64) ([]int64, error) {
			if urls[0] == "http://127.0.0.1:3" {
				return ids, nil
			}
			m.follow(3)
			<-ctx.Done()
			return nil, ctx.Err()
		}
		require.Equal(t, [3][]int64{{1}, {2}, {3}}, m.renewThree())
		_, err := m.RenewBatchHere(t.Context(), []int64{1, 2})
		require.ErrorIs(t, err, errs.NotPrimaryLessor)
	})
}

// Lease 1 is checkpointed again while its renewal waits for the disk. The next leader would end it too early.
func TestRenewBatchHere_ReturnsATTLOnlyIfTheLogHasIt(t *testing.T) {
	m := lead(t)
	m.grant(1, 10)
	m.pass(3 * time.Second)
	m.checkpointed(1)
	m.grant(2, 3600)
	m.disk.Lock()
	var ttls []int64
	renewed := make(chan error, 1)
	go func() {
		var err error
		ttls, err = m.RenewBatchHere(t.Context(), []int64{1, 2, 3})
		renewed <- err
	}()
	m.wait(func() bool { return m.left(1) == 10*time.Second })
	m.pass(8 * time.Second)
	m.confirm()
	m.disk.Unlock()
	require.NoError(t, <-renewed)
	require.Equal(t, []int64{0, 3600, 0}, ttls)
}
