package client

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
)

// The answer to the first Sync is delayed, and a member is added meanwhile.
func TestSync_KeepsTheNewerList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var urls []string
		f := startNear(t, func(c *received) error {
			if c.nth == 1 {
				time.Sleep(100 * time.Millisecond)
			}
			return c.stream.SendMsg(&etcdserverpb.MemberListResponse{Members: []*etcdserverpb.Member{{ClientURLs: urls[:min(c.nth, 2)]}}})
		})
		urls = []string{f.address, startNear(t, func(*received) error { return nil }).address}
		c := connectTo(t, Config{Endpoints: urls[:1]})
		var first sync.WaitGroup
		first.Go(func() { assert.NoError(t, c.Sync(t.Context())) })
		synctest.Wait()
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, c.Sync(canceled), context.Canceled)
		require.NoError(t, c.Sync(t.Context()))
		first.Wait()
		require.ElementsMatch(t, urls, c.Endpoints())
	})
}
