package client_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

func TestNamespace(t *testing.T) {
	c, ctx := open(t)
	for _, key := range []string{"ap", "app/", "app0", "b"} { // around the namespace
		_, err := c.Put(ctx, key, "outside")
		require.NoError(t, err)
	}
	app := c.Namespace("a").Namespace("pp/")
	w := app.Watch(ctx, "", client.WithPrefix(), client.WithPrevKV(), client.WithCreatedNotify())
	require.True(t, next(t, w).Created)
	lease, err := app.Grant(ctx, 60)
	require.NoError(t, err)
	_, err = app.Put(ctx, "k", "1", client.WithLease(client.LeaseID(lease.ID)))
	require.NoError(t, err)
	first := next(t, w) // before the next put, because a response may have several revisions
	put, err := app.Put(ctx, "k", "2", client.WithPrevKV(), client.WithLease(client.LeaseID(lease.ID)))
	require.NoError(t, err)
	require.Equal(t, "k", string(put.PrevKv.Key))
	require.Equal(t, []string{"PUT k=1 @" + fmt.Sprint(put.Header.Revision-1)}, events(first))
	require.Equal(t, []string{"PUT k=2 @" + fmt.Sprint(put.Header.Revision) + " was 1"}, events(next(t, w)))
	raw, err := c.Get(ctx, "app/k")
	require.NoError(t, err)
	require.Equal(t, "2", string(raw.Kvs[0].Value))

	condition := client.Compare(client.Value("k"), "=", "2") // is used twice
	for range 2 {
		res, err := app.Txn().If(condition, client.Compare(client.Version(""), ">", 0).WithPrefix()).Then(
			client.OpTxn(nil, []client.Op{client.OpPut("l", "3"), client.OpGet("", client.WithFromKey())}, nil),
			client.OpDelete("l2", client.WithPrevKV()),
		).Commit(ctx)
		require.NoError(t, err)
		require.True(t, res.Succeeded)
		got := res.Responses[0].GetResponseTxn().Responses[1].GetResponseRange()
		require.Len(t, got.Kvs, 2)
		require.Equal(t, []string{"k", "l"}, []string{string(got.Kvs[0].Key), string(got.Kvs[1].Key)})
	}
	left, err := app.TimeToLive(ctx, client.LeaseID(lease.ID), client.WithAttachedKeys())
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("k")}, left.Keys)
	_, err = c.Put(ctx, "b", "", client.WithLease(client.LeaseID(lease.ID)))
	require.NoError(t, err)
	left, err = app.TimeToLive(ctx, client.LeaseID(lease.ID), client.WithAttachedKeys())
	require.NoError(t, err)
	require.Len(t, left.Keys, 1)
	_, err = app.Put(ctx, "", "x")
	require.ErrorContains(t, err, "key is not provided")
	for part, err := range app.GetStream(ctx, "", client.WithPrefix()) {
		require.NoError(t, err)
		for _, kv := range part.Kvs {
			require.Len(t, kv.Key, 1)
		}
	}

	// A lock in the namespace is another one than outside.
	s, err := concurrency.NewSession(ctx, app)
	require.NoError(t, err)
	inside := concurrency.NewMutex(s, "lock")
	require.NoError(t, inside.Lock(ctx))
	locked, err := app.Txn().If(inside.IsOwner()).Commit(ctx)
	require.NoError(t, err)
	require.True(t, locked.Succeeded)
	other, err := concurrency.NewSession(ctx, c)
	require.NoError(t, err)
	require.ErrorIs(t, concurrency.NewMutex(other, "app/lock").TryLock(ctx), concurrency.ErrLocked)
	require.NoError(t, concurrency.NewMutex(other, "lock").TryLock(ctx))
	require.NoError(t, inside.Unlock(ctx))

	res, err := app.Delete(ctx, "", client.WithFromKey(), client.WithPrevKV())
	require.NoError(t, err)
	require.Len(t, res.PrevKvs, 2)
	require.Equal(t, "k", string(res.PrevKvs[0].Key))
	all, err := c.Get(ctx, "", client.WithPrefix(), client.WithKeysOnly())
	require.NoError(t, err)
	var keys []string
	for _, kv := range all.Kvs {
		keys = append(keys, string(kv.Key))
	}
	require.Subset(t, keys, []string{"ap", "app/", "app0", "b"})
	require.NotContains(t, keys, "app/k")
}

// An empty key stands for the first one in a watch, also in a namespace.
func TestNamespace_AWatchOfTheEmptyKeyStaysInside(t *testing.T) {
	c, ctx := open(t)
	app := c.Namespace("app/")
	w := app.Watch(ctx, "", client.WithRange("z"), client.WithCreatedNotify())
	require.True(t, next(t, w).Created)
	_, err := c.Put(ctx, "a", "outside")
	require.NoError(t, err)
	put, err := app.Put(ctx, "k", "1")
	require.NoError(t, err)
	require.Equal(t, []string{"PUT k=1 @" + fmt.Sprint(put.Header.Revision)}, events(next(t, w)))
}
