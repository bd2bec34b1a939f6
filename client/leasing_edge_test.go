package client_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/cache"
	"etcd.alt/client/concurrency"
	"etcd.alt/server"
)

// A leasing key without a lease would block all writers for ever.
func TestLeasing_NoLeasingKeyOutlivesItsLease(t *testing.T) {
	c, ctx := open(t)
	plain, requests := counted(t, c)
	reader, release := plain.Leasing("leases/")
	_, err := c.Put(ctx, "a", "1")
	require.NoError(t, err)
	_, err = c.Put(ctx, "b", "1")
	require.NoError(t, err)
	awaitCached(t, ctx, reader, requests, "a") // there is a lease
	reader.AcquireLate(ctx, "b", release)
	left, err := c.Get(ctx, "leases/", client.WithPrefix())
	require.NoError(t, err)
	require.Empty(t, left.Kvs)
}

func TestLeasing_AnEmptyPrefixChangesNoKeys(t *testing.T) {
	c, ctx := open(t)
	cached, release := c.Leasing("")
	defer release()
	_, err := c.Put(ctx, "k", "1")
	require.NoError(t, err)
	short, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	_, err = cached.Put(short, "k", "2")
	require.NoError(t, err)
	res, err := cached.Get(ctx, "k")
	require.NoError(t, err)
	require.Equal(t, "2", string(res.Kvs[0].Value))
}

// A cached answer has an old revision in its header, which says nothing about other keys.
func TestLeasing_CopiesAndTransactionsHaveThePresentRevision(t *testing.T) {
	c, ctx := open(t)
	plain, requests := counted(t, c)
	reader, release := plain.Leasing("leases/")
	defer release()
	_, err := c.Put(ctx, "a", "1")
	require.NoError(t, err)
	copied, err := cache.New(ctx, reader, "a")
	require.NoError(t, err)
	defer copied.Close()
	awaitCached(t, ctx, reader, requests, "a")
	put, err := c.Put(ctx, "ab", "new")
	require.NoError(t, err)
	view, err := copied.Latest(ctx)
	require.NoError(t, err)
	require.GreaterOrEqual(t, view.Revision(), put.Header.Revision)

	var got string
	_, err = concurrency.NewSTM(ctx, reader, func(s concurrency.STM) error {
		s.Get("a")
		got = s.Get("ab")
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, "new", got)
}

func TestLeasing_ASerializableReadStaysOne(t *testing.T) {
	c, ctx := open(t)
	var linearizable atomic.Int64
	watch := func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if r, ok := req.(*etcdserverpb.RangeRequest); ok && !r.Serializable {
			linearizable.Add(1)
		}
		return next(ctx, method, req, res, conn, options...)
	}
	other, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(watch)}})
	require.NoError(t, err)
	defer other.Close()
	reader, release := other.Leasing("leases/")
	defer release()
	_, err = reader.Put(ctx, "k", "1")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := reader.Get(ctx, "k")
		require.NoError(t, err)
		res, err := c.Get(ctx, "leases/k")
		return err == nil && len(res.Kvs) > 0
	}, time.Minute, 10*time.Millisecond)
	_, err = reader.Txn().Then(client.OpPut("k", "2")).Commit(ctx) // the value is not known any more
	require.NoError(t, err)
	before := linearizable.Load()
	_, err = reader.Get(ctx, "k", client.WithSerializable())
	require.NoError(t, err)
	require.Equal(t, before, linearizable.Load())
}

// A transaction may have nearly as many operations as without a cache. Its condition takes one.
func TestLeasing_ALargeTransaction(t *testing.T) {
	c, ctx := open(t)
	plain, requests := counted(t, c)
	reader, release := plain.Leasing("leases/")
	defer release()
	writer, end := c.Leasing("leases/")
	defer end()
	_, err := c.Put(ctx, "050", "old")
	require.NoError(t, err)
	awaitCached(t, ctx, reader, requests, "050")
	var then, otherwise []client.Op
	for i := range 127 {
		then = append(then, client.OpPut(fmt.Sprintf("%03d", i), "new"))
		otherwise = append(otherwise, client.OpDelete(fmt.Sprintf("%03d", 500+i)))
	}
	_, err = writer.Txn().Then(then...).Else(otherwise...).Commit(ctx)
	require.NoError(t, err)
	res, err := reader.Get(ctx, "050")
	require.NoError(t, err)
	require.Equal(t, "new", string(res.Kvs[0].Value))
}

func TestLeasing_ATransactionNearTheLimitsOfItsMember(t *testing.T) {
	const puts, keyBytes = 20, 1000
	for _, limit := range []func(*server.Config){
		func(c *server.Config) { c.MaxTxnOps = puts + 1 },
		func(c *server.Config) { c.MaxRequestBytes = 2 * puts * keyBytes },
	} {
		c, ctx := open(t, limit)
		writer, release := c.Leasing("leases/")
		defer release()
		var ops []client.Op
		for i := range 3 * puts {
			ops = append(ops, client.OpPut(fmt.Sprintf("%0*d", keyBytes, i), "v"))
		}
		_, err := writer.Txn().Then(ops[:puts]...).Commit(ctx)
		require.NoError(t, err)
		_, err = writer.Txn().Then(ops...).Commit(ctx)
		require.ErrorContains(t, err, "too ")
	}
}
