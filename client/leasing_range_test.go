package client_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// deleteWatches counts the watches with a filter that a stream creates.
type deleteWatches struct {
	grpc.ClientStream
	n *atomic.Int64
}

func (s deleteWatches) SendMsg(m any) error {
	if r, ok := m.(*etcdserverpb.WatchRequest); ok && len(r.GetCreateRequest().GetFilters()) > 0 {
		s.n.Add(1)
	}
	return s.ClientStream.SendMsg(m)
}

// With a watch for each key, the time would grow with the square of their number.
func TestLeasing_RangeDeleteWaitsWithOneWatch(t *testing.T) {
	const keys = 20
	c, ctx := open(t)
	plain, requests := counted(t, c)
	reader, release := plain.Leasing("leases/")
	defer release()
	for i := range keys {
		_, err := c.Put(ctx, fmt.Sprint("k", i), "v")
		require.NoError(t, err)
		awaitCached(t, ctx, reader, requests, fmt.Sprint("k", i))
	}
	var watches atomic.Int64
	count := func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := next(ctx, d, conn, method, options...)
		return deleteWatches{s, &watches}, err
	}
	other, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(count)}})
	require.NoError(t, err)
	defer other.Close()
	writer, end := other.Leasing("leases/")
	defer end()

	deleted, err := writer.Delete(ctx, "k", client.WithPrefix())
	require.NoError(t, err)
	require.EqualValues(t, keys, deleted.Deleted)
	require.EqualValues(t, 1, watches.Load())
	for i := range keys {
		res, err := reader.Get(ctx, fmt.Sprint("k", i))
		require.NoError(t, err)
		require.Empty(t, res.Kvs)
	}
}

// The revoke request for the first key is held back until the second leasing key is gone.
func TestLeasing_RangeDeleteRevokesKeysConcurrently(t *testing.T) {
	c, ctx := open(t)
	plain, requests := counted(t, c)
	reader, release := plain.Leasing("leases/")
	defer release()
	for _, key := range []string{"k1", "k2"} {
		_, err := c.Put(ctx, key, "v")
		require.NoError(t, err)
		awaitCached(t, ctx, reader, requests, key)
	}
	gone := c.Watch(ctx, "leases/k2", client.WithRev(1), client.WithFilterPut())
	hold := func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if r, ok := req.(*etcdserverpb.TxnRequest); ok && string(r.Compare[0].Key) == "leases/k1" {
			<-gone
		}
		return next(ctx, method, req, res, conn, options...)
	}
	other, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(hold)}})
	require.NoError(t, err)
	defer other.Close()
	writer, end := other.Leasing("leases/")
	defer end()

	deleted, err := writer.Delete(ctx, "k", client.WithPrefix())
	require.NoError(t, err)
	require.EqualValues(t, 2, deleted.Deleted)
}

func TestLeasing_WriteReturnsTheErrorOfARevokeRequest(t *testing.T) {
	c, ctx := open(t)
	_, err := c.Put(ctx, "leases/k", "")
	require.NoError(t, err)
	refuse := func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if r, ok := req.(*etcdserverpb.TxnRequest); ok && string(r.Success[0].GetRequestPut().GetKey()) == "leases/k" {
			return status.Error(codes.InvalidArgument, "refused")
		}
		return next(ctx, method, req, res, conn, options...)
	}
	other, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(refuse)}})
	require.NoError(t, err)
	defer other.Close()
	writer, end := other.Leasing("leases/")
	defer end()
	_, err = writer.Delete(ctx, "k")
	require.ErrorContains(t, err, "refused")
}

// delayedStream delays each request of a stream.
type delayedStream struct {
	grpc.ClientStream
	delay time.Duration
}

func (s delayedStream) SendMsg(m any) error {
	time.Sleep(s.delay)
	return s.ClientStream.SendMsg(m)
}

// With a round trip for each key, the reader would cache the first keys again before each attempt of the write.
func TestLeasing_ATransactionOverASlowLinkIsNotStarved(t *testing.T) {
	const keys, delay = 60, 50 * time.Millisecond
	c, ctx := open(t)
	plain, requests := counted(t, c)
	reader, release := plain.Leasing("leases/")
	defer release()
	var puts []client.Op
	for i := range keys {
		key := fmt.Sprint("k", i)
		_, err := c.Put(ctx, key, "old")
		require.NoError(t, err)
		awaitCached(t, ctx, reader, requests, key)
		puts = append(puts, client.OpPut(key, "new"))
	}
	unary := func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		time.Sleep(delay)
		return next(ctx, method, req, res, conn, options...)
	}
	stream := func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := next(ctx, d, conn, method, options...)
		return delayedStream{s, delay}, err
	}
	far, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(unary), grpc.WithStreamInterceptor(stream)}})
	require.NoError(t, err)
	defer far.Close()
	writer, end := far.Leasing("leases/")
	defer end()

	writing, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	var reads sync.WaitGroup
	reads.Go(func() {
		for i := 0; writing.Err() == nil; i++ {
			_, _ = reader.Get(writing, fmt.Sprint("k", i%keys))
			time.Sleep(time.Millisecond)
		}
	})
	_, err = writer.Txn().Then(puts...).Commit(writing)
	stop()
	reads.Wait()
	require.NoError(t, err)
	for i := range keys {
		res, err := reader.Get(ctx, fmt.Sprint("k", i))
		require.NoError(t, err)
		require.Equal(t, "new", string(res.Kvs[0].Value))
	}
}
