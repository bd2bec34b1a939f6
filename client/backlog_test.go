package client

import (
	"context"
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
		for range 32 {
			require.Empty(t, waiting)
			_, err := c.Put(within(t, 100*time.Millisecond), "k", value)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		synctest.Wait()
		require.Len(t, waiting, 1)
		err := <-waiting
		require.Equal(t, codes.Unavailable, status.Code(err))
		require.ErrorContains(t, err, "the member reads no requests")
	})
}
