package client

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"etcd.alt/test/member"
)

// gRPC keeps the requests of calls that have timed out until the socket takes them, or the connection ends.
func TestCall_EndsAConnectionThatKeepsManyRequests(t *testing.T) {
	value := strings.Repeat("v", 1<<20)
	put := func(ctx context.Context, c *Client) error { _, err := c.Put(ctx, "k", value); return err }
	stream := func(ctx context.Context, c *Client) (err error) {
		for _, err = range c.GetStream(ctx, value) {
		}
		return err
	}
	for name, call := range map[string]func(context.Context, *Client) error{"unary": put, "stream": stream} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				address := nowhere()
				member.Deaf(t, listenNear(t, address))
				c := connectTo(t, Config{Endpoints: []string{address}})
				waiting := make(chan error, 1)
				go func() { waiting <- put(t.Context(), c) }()
				synctest.Wait() // if gRPC had not begun to send this call, it would report only "transport is closing"
				ended, cancel := context.WithCancel(t.Context())
				cancel()
				for range 32 {
					require.ErrorIs(t, call(ended, c), context.Canceled, "this call does not count")
					synctest.Wait()
					require.Empty(t, waiting)
					require.ErrorIs(t, call(within(t, 100*time.Millisecond), c), context.DeadlineExceeded)
				}
				synctest.Wait()
				require.Len(t, waiting, 1)
				err := <-waiting
				require.Equal(t, codes.Unavailable, status.Code(err))
				require.ErrorContains(t, err, "the socket to the member is full")
			})
		})
	}
}

func TestCall_CountsForTheBacklogIfAnInterceptorEndsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		address, value := nowhere(), strings.Repeat("v", 1<<20)
		member.Deaf(t, listenNear(t, address))
		timeout := grpc.WithChainUnaryInterceptor(func(ctx context.Context, path string, request, answer any, conn *grpc.ClientConn,
			invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			return invoke(ctx, path, request, answer, conn, options...)
		})
		c := connectTo(t, Config{Endpoints: []string{address}, DialOptions: []grpc.DialOption{timeout}})
		require.NoError(t, c.Reach(t.Context()))
		ended := make(chan bool, 1)
		go func() { ended <- c.conn.WaitForStateChange(t.Context(), connectivity.Ready) }()
		for range 32 {
			_, err := c.Put(t.Context(), "k", value)
			require.Error(t, err)
		}
		synctest.Wait()
		require.Len(t, ended, 1)
	})
}

func TestCall_WaitingRequestsTakeAboutTheirSize(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	synctest.Test(t, func(t *testing.T) {
		const calls, size = 200, 40 << 10
		address, value := nowhere(), strings.Repeat("v", size)
		member.Deaf(t, listenNear(t, address))
		c := connectTo(t, Config{Endpoints: []string{address}})
		before := heap()
		for range calls {
			go func() { _, _ = c.Put(t.Context(), "k", value) }() // it ends with the test
		}
		synctest.Wait()
		require.Less(t, heap()-before, int64(8*calls*size))
	})
}
