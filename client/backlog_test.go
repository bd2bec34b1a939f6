package client

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/test/member"
)

// gRPC keeps the requests of calls that have timed out until the socket takes them, or the connection ends.
func TestCall_EndsAConnectionThatKeepsManyRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		address, value := nowhere(), strings.Repeat("v", 1<<20)
		member.Deaf(t, listenNear(t, address))
		c := connectTo(t, Config{Endpoints: []string{address}})
		waiting := make(chan error, 1)
		go func() {
			_, err := c.Put(t.Context(), "k", value)
			waiting <- err
		}()
		synctest.Wait() // if gRPC had not begun to send this call, it would report only "transport is closing"
		for range 32 {
			require.Empty(t, waiting)
			_, err := c.Put(within(t, 100*time.Millisecond), "k", value)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		synctest.Wait()
		require.Len(t, waiting, 1)
		err := <-waiting
		require.Equal(t, codes.Unavailable, status.Code(err))
		require.ErrorContains(t, err, "the socket to the member is full")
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
