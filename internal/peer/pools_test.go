package peer

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

func TestLeaseConnections_AreLimitedAndReused(t *testing.T) {
	const limit, pool, calls = 25, 10, 30
	var remotes sync.Map
	var connections atomic.Int64
	arrived, release := make(chan struct{}, calls), make(chan struct{})
	s := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, seen := remotes.LoadOrStore(r.RemoteAddr, true); !seen {
			connections.Add(1)
		}
		arrived <- struct{}{}
		<-release
		answerOfLease(w, &etcdserverpb.LeaseKeepAliveResponse{TTL: 1}, nil)
	}))
	defer s.Close()
	c := NewClient(ClientConfig{})
	defer c.Close()
	for range 2 {
		c.LimitLeaseConnections(limit)
		var wg sync.WaitGroup
		for range calls {
			wg.Go(func() {
				_, err := c.RenewLease(t.Context(), s.URL, 1)
				assert.NoError(t, err)
			})
		}
		soon(t, func() bool { return len(arrived) >= pool })
		for range calls {
			<-arrived
			release <- struct{}{}
		}
		wg.Wait()
	}
	require.EqualValues(t, pool, connections.Load())
}

func TestLeaseConnections_BlockedRenewalsDelayNoOtherEndpoint(t *testing.T) {
	m, blocked := lessor(), make(chan struct{})
	m.RenewLease = func(context.Context, int64) (int64, error) {
		close(blocked)
		<-t.Context().Done()
		return 0, nil
	}
	m.RenewLeases = func(_ context.Context, ids []int64) ([]int64, error) { return ids, nil }
	url, c := manage(t, m)
	c.LimitLeaseConnections(1)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { _, _ = c.RenewLease(t.Context(), url, 1) })
	<-blocked
	_, err := c.RenewLeases(t.Context(), url, []int64{4242})
	require.NoError(t, err)
	_, err = c.LeaseTimeToLive(t.Context(), url, 4242, true)
	require.NoError(t, err)
}

// After a reboot of the leader, or if a firewall has lost its state, a connection fails only when it is used.
func TestLeaseConnections_AreReplacedTogetherAfterAFailure(t *testing.T) {
	const limit, pool = 25, 5
	var remotes sync.Map
	var connections atomic.Int64
	full := make(chan struct{})
	s := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, seen := remotes.LoadOrStore(r.RemoteAddr, true); seen {
			panic(http.ErrAbortHandler)
		}
		if connections.Add(1) == pool {
			close(full)
		}
		<-full
		answerOfLease(w, &leaseBatch{Checkpoints: []*etcdserverpb.LeaseCheckpoint{{ID: 1}}}, nil)
	}))
	defer s.Close()
	c := NewClient(ClientConfig{})
	defer c.Close()
	c.LimitLeaseConnections(limit)
	renew := func(ctx context.Context) error {
		_, err := c.RenewLeases(ctx, s.URL, []int64{1})
		return err
	}
	var wg sync.WaitGroup
	for range pool {
		wg.Go(func() { assert.NoError(t, renew(t.Context())) })
	}
	wg.Wait()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, renew(cancelled), context.Canceled)
	require.Error(t, renew(t.Context()), "a cancelled call keeps the connections")
	require.NoError(t, renew(t.Context()))
	c.Close()
	require.NoError(t, renew(t.Context()), "Close has closed the used connection")
}
