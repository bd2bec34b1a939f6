package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/cache"
)

// Each view has what the cluster had at its revision, whatever becomes of the connection and of old
// revisions.
func TestCache_ViewsAreThoseOfTheCluster(t *testing.T) {
	c, ctx := open(t)
	connection := &cuts{}
	far, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(connection.intercept)}})
	require.NoError(t, err)
	defer far.Close()
	for i := 0; i < 2500; i += 100 { // more than two pages
		var puts []client.Op
		for j := range 100 {
			puts = append(puts, client.OpPut(fmt.Sprintf("p/%04d", i+j), "first"))
		}
		_, err := c.Txn().Then(puts...).Commit(ctx)
		require.NoError(t, err)
	}
	k, err := cache.New(ctx, far, "p/")
	require.NoError(t, err)
	defer k.Close()
	require.Equal(t, 2500, k.View().Len())

	var writer sync.WaitGroup
	writing, stop := context.WithCancel(ctx)
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for i := 0; writing.Err() == nil; i++ {
			key := fmt.Sprintf("p/%04d", rand.IntN(3000))
			var err error
			switch {
			case i%200 == 100: // the watch misses these changes, which are then compacted
				resume := connection.cut()
				for range 5 {
					_, _ = c.Delete(ctx, fmt.Sprintf("p/%04d", rand.IntN(3000)))
				}
				var res *client.PutResponse
				if res, err = c.Put(ctx, key, "cut"); err == nil {
					_, err = c.Compact(ctx, res.Header.Revision)
				}
				resume()
			case i%3 == 0:
				_, err = c.Txn().Then(client.OpDelete(key), client.OpPut("p/last", key)).Commit(ctx)
			default:
				_, err = c.Put(ctx, key, fmt.Sprint(i))
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	compared, last := 0, int64(0)
	for compared < 20 {
		v := k.View()
		require.GreaterOrEqual(t, v.Revision(), last)
		last = v.Revision()
		res, err := c.Get(ctx, "p/", client.WithPrefix(), client.WithRev(v.Revision()))
		if err != nil { // it was compacted
			continue
		}
		compared++
		require.Equal(t, len(res.Kvs), v.Len())
		i := 0
		for kv := range v.Prefix("p/") {
			require.Equal(t, res.Kvs[i].String(), kv.String())
			i++
		}
	}
}

func TestCache_WaitAndLatest(t *testing.T) {
	c, ctx := open(t)
	k, err := cache.New(ctx, c, "p/")
	require.NoError(t, err)
	defer k.Close()
	before := k.View()
	res, err := c.Put(ctx, "p/a", "1")
	require.NoError(t, err)
	v, err := k.Wait(ctx, res.Header.Revision)
	require.NoError(t, err)
	kv, ok := v.Get("p/a")
	require.True(t, ok)
	require.Equal(t, "1", string(kv.Value))
	_, ok = before.Get("p/a")
	require.False(t, ok, "a view does not change")

	// A write of another key has no event.
	res, err = c.Put(ctx, "other", "1")
	require.NoError(t, err)
	v, err = k.Latest(ctx)
	require.NoError(t, err)
	require.GreaterOrEqual(t, v.Revision(), res.Header.Revision)
	require.Equal(t, 1, v.Len())

	short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	_, err = k.Wait(short, v.Revision()+10)
	require.ErrorIs(t, err, context.DeadlineExceeded)

	all, err := cache.New(ctx, c, "")
	require.NoError(t, err)
	require.Equal(t, 2, all.View().Len())
	require.NoError(t, all.Err())
	all.Close()
	_, err = all.Wait(ctx, v.Revision()+10)
	require.ErrorIs(t, err, cache.ErrClosed)
	require.NoError(t, c.Close())
	<-k.Done()
	require.ErrorIs(t, k.Err(), client.ErrClosed)
	require.Equal(t, 1, k.View().Len())
}

// The member sends no progress responses on a stream with a watch of a future revision.
func TestCaches_WorkBesideAWatchOfAFutureRevision(t *testing.T) {
	t.Parallel()
	c, ctx := open(t)
	require.True(t, next(t, c.Watch(ctx, "k", client.WithRev(1000), client.WithCreatedNotify())).Created)
	t.Run("Latest", func(t *testing.T) {
		k, err := cache.New(ctx, c, "p/")
		require.NoError(t, err)
		defer k.Close()
		_, err = c.Put(ctx, "other", "v")
		require.NoError(t, err)
		soon, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		_, err = k.Latest(soon)
		require.NoError(t, err)
	})
	t.Run("Leasing", func(t *testing.T) {
		_, release := c.LeasingFor("leases/", 3)
		defer release()
		// Without progress responses, each lease would be given up after less than 5 s.
		since := map[int64]time.Time{}
		require.Eventually(t, func() bool {
			res, err := c.Leases(ctx)
			if err != nil || len(res.Leases) != 1 {
				return false
			}
			id := res.Leases[0].ID
			if since[id].IsZero() {
				since[id] = time.Now()
			}
			return time.Since(since[id]) > 6*time.Second
		}, 30*time.Second, 100*time.Millisecond)
	})
}

func TestCache_LatestFailsAfterARestore(t *testing.T) {
	c, ctx := open(t)
	restored, _ := open(t)
	_, err := c.Put(ctx, "p/k", "lost")
	require.NoError(t, err)
	k, err := cache.New(ctx, c, "p/")
	require.NoError(t, err)
	defer k.Close()
	require.NoError(t, c.SetEndpoints(restored.Endpoints()...))
	require.Eventually(t, func() bool { _, err := k.Latest(ctx); return err != nil }, 20*time.Second, time.Millisecond)
	require.ErrorIs(t, k.Err(), cache.ErrRestored)

	put, err := restored.Put(ctx, "p/k", "new")
	require.NoError(t, err)
	_, err = k.Wait(ctx, put.Header.Revision)
	require.ErrorIs(t, err, cache.ErrRestored)
	_, err = k.Latest(ctx)
	require.ErrorIs(t, err, cache.ErrRestored, "the cluster has reached the revision of the cache again")
}

func TestCache_LatestAsksNoOtherWatchForProgress(t *testing.T) {
	c, ctx := open(t)
	other := c.Watch(ctx, "k", client.WithCreatedNotify())
	require.True(t, next(t, other).Created)
	k, err := cache.New(ctx, c, "p/")
	require.NoError(t, err)
	defer k.Close()
	for range 5 {
		_, err = c.Put(ctx, "k", "v")
		require.NoError(t, err)
		require.Len(t, next(t, other).Events, 1)
		_, err = k.Latest(ctx)
		require.NoError(t, err)
	}
}

func TestCache_LatestIgnoresTheMetadataOfCallers(t *testing.T) {
	c, ctx := open(t)
	k, err := cache.New(client.WithRequireLeader(ctx), c.Namespace("n/"), "p/")
	require.NoError(t, err)
	defer k.Close()
	for _, ctx := range []context.Context{ctx, client.WithRequireLeader(ctx)} {
		_, err = c.Put(ctx, "k", "v")
		require.NoError(t, err)
		_, err = k.Latest(ctx)
		require.NoError(t, err)
	}
}

// forgetfulStream drops its first progress request.
type forgetfulStream struct {
	grpc.ClientStream
	dropped bool
}

func (s *forgetfulStream) SendMsg(m any) error {
	if r, _ := m.(*etcdserverpb.WatchRequest); r.GetProgressRequest() != nil && !s.dropped {
		s.dropped = true
		return nil
	}
	return s.ClientStream.SendMsg(m)
}

func TestCache_LatestRepeatsItsProgressRequest(t *testing.T) {
	direct, ctx := open(t)
	forget := func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, start grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := start(ctx, d, cc, method, o...)
		return &forgetfulStream{ClientStream: s}, err
	}
	c, err := client.New(ctx, client.Config{Endpoints: direct.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(forget)}})
	require.NoError(t, err)
	defer c.Close()
	k, err := cache.New(ctx, c, "p/")
	require.NoError(t, err)
	defer k.Close()
	_, err = c.Put(ctx, "k", "v")
	require.NoError(t, err)
	_, err = k.Latest(ctx)
	require.NoError(t, err)
}

// The watch of a new cache begins at the next revision. Until a write, upstream's etcd answers no progress request on its stream.
func TestCaches_HaveStreamsOfTheirOwn(t *testing.T) {
	t.Parallel()
	c, ctx := open(t)
	var streams atomic.Int64
	count := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		if method == "/etcdserverpb.Watch/Watch" {
			streams.Add(1)
		}
		return next(ctx, desc, conn, method, options...)
	}
	counted, err := client.New(ctx, client.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(count)}})
	require.NoError(t, err)
	defer counted.Close()
	for range 2 {
		k, err := cache.New(ctx, counted, "p/")
		require.NoError(t, err)
		defer k.Close()
		_, err = c.Put(ctx, "other", "v")
		require.NoError(t, err)
		_, err = k.Latest(ctx)
		require.NoError(t, err)
	}
	require.EqualValues(t, 2, streams.Load())
}
