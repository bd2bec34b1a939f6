package client_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/client"
)

type aroundKey struct{}

// around returns a context for a client of cachedKey. Each request with it is passed to f, which calls send.
func around(ctx context.Context, f func(send func())) context.Context {
	return context.WithValue(ctx, aroundKey{}, f)
}

// cachedKey creates the key k, and returns another client that has it in its cache.
func cachedKey(t *testing.T, ctx context.Context, c *client.Client) (*client.Client, *atomic.Int64) {
	t.Helper()
	var requests atomic.Int64
	intercept := func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) (err error) {
		requests.Add(1)
		f, ok := ctx.Value(aroundKey{}).(func(func()))
		if !ok {
			return next(ctx, method, req, res, conn, options...)
		}
		f(func() { err = next(ctx, method, req, res, conn, options...) })
		return err
	}
	other, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(intercept)}})
	require.NoError(t, err)
	t.Cleanup(func() { other.Close() })
	cached, release := other.Leasing("leases/")
	t.Cleanup(release)
	_, err = c.Put(ctx, "k", "old")
	require.NoError(t, err)
	awaitCached(t, ctx, cached, &requests, "k")
	return cached, &requests
}

// The put that begins first is applied last, and answered first.
func TestLeasing_OverlappingPuts(t *testing.T) {
	c, ctx := open(t)
	cached, _ := cachedKey(t, ctx, c)
	begun, overtaken := make(chan struct{}), make(chan struct{})
	var first sync.WaitGroup
	first.Go(func() {
		_, err := cached.Put(around(ctx, func(send func()) {
			close(begun)
			<-overtaken
			send()
		}), "k", "applied last")
		assert.NoError(t, err)
	})
	<-begun
	_, err := cached.Put(around(ctx, func(send func()) {
		send()
		close(overtaken)
		first.Wait()
	}), "k", "applied first")
	require.NoError(t, err)
	res, err := cached.Get(ctx, "k")
	require.NoError(t, err)
	require.Equal(t, "applied last", string(res.Kvs[0].Value))
}

// A delayed read finds the leasing key of a later read, and deletes it. From then on, other clients can write the key.
func TestLeasing_ADelayedReadDropsTheValueBeforeTheLeasingKey(t *testing.T) {
	c, ctx := open(t)
	cached, requests := cachedKey(t, ctx, c)
	var hits []bool
	cached.AcquireAgain(around(ctx, func(send func()) {
		before := requests.Load()
		_, err := cached.Get(ctx, "k")
		require.NoError(t, err)
		hits = append(hits, requests.Load() == before)
		send()
	}), "k")
	require.Equal(t, []bool{true, false}, hits, "before the read, and before the deletion")
}

func TestLeasing_ADeletedKeyLeavesNoLeasingKey(t *testing.T) {
	c, ctx := open(t)
	cached, _ := cachedKey(t, ctx, c)
	_, err := cached.Delete(ctx, "k")
	require.NoError(t, err)
	_, err = cached.Get(ctx, "k")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		res, err := c.Get(ctx, "leases/k")
		return err == nil && len(res.Kvs) == 0
	}, time.Minute, 10*time.Millisecond)
}

func TestLeasing_ALaterNamespaceKeepsThePrefix(t *testing.T) {
	c, ctx := open(t)
	cached, requests := cachedKey(t, ctx, c)
	_, err := c.Put(ctx, "app/k", "1")
	require.NoError(t, err)
	awaitCached(t, ctx, cached.Namespace("app/"), requests, "k")
	res, err := c.Get(ctx, "leases/app/k")
	require.NoError(t, err)
	require.Len(t, res.Kvs, 1)
}
