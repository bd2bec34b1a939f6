package client_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/client/cache"
	"etcd.alt/client/naming/endpoints"
)

// busyAfterCompaction returns a client, and a function that adds the endpoint "svc/a". The watches of the client miss that
// write because of a compaction, and its next call is refused.
func busyAfterCompaction(t *testing.T) (far *client.Client, ctx context.Context, add func() (revision int64)) {
	c, ctx := open(t)
	var busy atomic.Bool
	refuse := func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if busy.Swap(false) {
			return status.Error(errs.Status(errs.TooManyRequests))
		}
		return next(ctx, method, req, res, conn, options...)
	}
	connection := &cuts{}
	resume := connection.cut()
	far, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(connection.intercept), grpc.WithUnaryInterceptor(refuse)}})
	require.NoError(t, err)
	t.Cleanup(func() { far.Close() })
	return far, ctx, func() int64 {
		defer resume()
		_, err := c.Put(ctx, "svc/a", `{"Addr":"a"}`)
		require.NoError(t, err)
		res, err := c.Put(ctx, "other", "")
		require.NoError(t, err)
		_, err = c.Compact(ctx, res.Header.Revision)
		require.NoError(t, err)
		busy.Store(true)
		return res.Header.Revision
	}
}

func TestCache_OutlastsABusyMember(t *testing.T) {
	c, ctx, add := busyAfterCompaction(t)
	k, err := cache.New(ctx, c, "svc/")
	require.NoError(t, err)
	defer k.Close()
	view, err := k.Wait(ctx, add())
	require.NoError(t, err)
	_, ok := view.Get("svc/a")
	require.True(t, ok)
}

func TestEndpoints_WatchOutlastsABusyMember(t *testing.T) {
	c, ctx, add := busyAfterCompaction(t)
	m, err := endpoints.NewManager(c, "svc")
	require.NoError(t, err)
	w, err := m.NewWatchChannel(ctx)
	require.NoError(t, err)
	add()
	for updates := range w {
		if len(updates) > 0 { // the first list is empty
			require.Equal(t, "svc/a", updates[0].Key)
			return
		}
	}
	require.Fail(t, "the watch has ended")
}
