package server

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

func TestLeaseConnections_AreLimitedByTheShareOfPeers(t *testing.T) {
	limitDescriptors(t, 400)
	m := start(t, testConfig(t))
	calls := m.listeners.shares.Peers / 2
	pool := calls * 2 / 5 // the part for single renewals
	arrived, release := make(chan struct{}, calls), make(chan struct{})
	leader := member.StartHTTPServer(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		arrived <- struct{}{}
		select {
		case <-release:
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(leader.Close)
	for range 2 { // the second send returns after the first call of follow
		m.peers.changed <- struct{}{}
	}
	var wg sync.WaitGroup
	for range calls {
		wg.Go(func() { _, _ = m.peers.client.RenewLease(t.Context(), leader.URL, 1) }) // only the connections matter
	}
	require.Eventually(t, func() bool { return len(arrived) >= pool }, time.Minute, time.Millisecond)
	time.Sleep(50 * time.Millisecond) // without a limit, the other calls arrive meanwhile
	require.Len(t, arrived, pool)
	close(release)
	wg.Wait()
}
