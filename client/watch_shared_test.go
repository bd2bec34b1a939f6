package client_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// Many watches of one client share a few streams, and each gets its own events. WATCHES sets their
// number.
func TestWatch_ManyShareFewStreams(t *testing.T) {
	n := 3000
	if s := os.Getenv("WATCHES"); s != "" {
		var err error
		n, err = strconv.Atoi(s)
		require.NoError(t, err)
	}
	plain, ctx := open(t)
	var streams atomic.Int64
	c, err := client.New(ctx, client.Config{Endpoints: plain.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(
		func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
			streams.Add(1)
			return next(ctx, desc, conn, method, options...)
		})}})
	require.NoError(t, err)
	defer c.Close()
	began := time.Now()
	watches := make([]client.WatchChan, n)
	for i := range watches {
		watches[i] = c.Watch(ctx, fmt.Sprint("k", i), client.WithCreatedNotify())
	}
	for i, w := range watches {
		require.True(t, next(t, w).Created, i)
	}
	require.Equal(t, int64((n+999)/1000), streams.Load())
	t.Logf("%d watches in %v", n, time.Since(began))

	for i := 0; i < n; i += max(n/100, 1) {
		_, err := plain.Put(ctx, fmt.Sprint("k", i), "v")
		require.NoError(t, err)
		res := next(t, watches[i])
		require.Len(t, res.Events, 1)
		require.Equal(t, fmt.Sprint("k", i), string(res.Events[0].Kv.Key))
	}
}

// Watches on a stream that is cut again and again get each event once and in order, whether they are
// read fast, slowly or not at all for a while.
func TestWatch_SharedStreamIsCut(t *testing.T) {
	plain, ctx := open(t)
	connection := &cuts{}
	c, err := client.New(ctx, client.Config{Endpoints: plain.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(connection.intercept)}})
	require.NoError(t, err)
	defer c.Close()
	const events, size = 400, 4000 // more than the client keeps for a watch that is not read
	written := make(chan struct{})
	var readers sync.WaitGroup
	for i := range 20 {
		w := c.Watch(ctx, "k", client.WithPrefix(), client.WithCreatedNotify())
		require.True(t, next(t, w).Created)
		readers.Go(func() {
			if i%3 == 0 {
				<-written
			}
			for want := int64(0); want < events; {
				res, ok := <-w
				if !ok || res.Err() != nil {
					t.Errorf("watch %d has ended: %v", i, res.Err())
					return
				}
				for _, e := range res.Events {
					if e.Kv.Version != want+1 {
						t.Errorf("watch %d: version %d after %d", i, e.Kv.Version, want)
						return
					}
					want++
				}
				if i%3 == 1 {
					time.Sleep(100 * time.Microsecond)
				}
			}
		})
	}
	value := fmt.Sprintf("%0*d", size, 0)
	for i := range events {
		_, err := plain.Put(ctx, "k", value)
		require.NoError(t, err)
		if i%50 == 25 {
			connection.cut()()
		}
	}
	close(written)
	readers.Wait()
}

// countingStream counts the events that arrive on a watch stream.
type countingStream struct {
	grpc.ClientStream
	events *atomic.Int64
}

func (s countingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	s.events.Add(int64(len(m.(*etcdserverpb.WatchResponse).Events)))
	return err
}

// The client cancels the watch of a slow reader, and discards the events in transit. That happens only once in this history.
func TestWatch_SlowReaderDownloadsEventsAtMostTwice(t *testing.T) {
	plain, ctx := open(t)
	const events = 400
	value := strings.Repeat("v", 50_000)
	for range events {
		_, err := plain.Put(ctx, "k", value)
		require.NoError(t, err)
	}
	var downloaded atomic.Int64
	c, err := client.New(ctx, client.Config{Endpoints: plain.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(
		func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
			stream, err := next(ctx, desc, conn, method, options...)
			return countingStream{stream, &downloaded}, err
		})}})
	require.NoError(t, err)
	defer c.Close()
	w := c.Watch(ctx, "k", client.WithRev(1))
	for version := int64(0); version < events; time.Sleep(time.Millisecond) {
		res := next(t, w)
		require.NoError(t, res.Err())
		for _, e := range res.Events {
			version++
			require.Equal(t, version, e.Kv.Version)
		}
	}
	t.Logf("%d events were downloaded for %d", downloaded.Load(), events)
	require.LessOrEqual(t, downloaded.Load(), int64(2*events))
}
