package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/bubble"
)

// An ordered client asks again if a member is behind what it has seen. Each client has an order of its
// own.
func TestOrdered_ReadsNeverGoBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		revisions := []int64{10, 9, 5, 11, 3, 12, 4}
		f := startNear(t, func(c *received) error {
			if c.method == methodPut.path {
				return c.stream.SendMsg(&etcdserverpb.PutResponse{Header: header(12)})
			}
			revision := revisions[0]
			if len(revisions) > 1 {
				revisions = revisions[1:]
			}
			return c.stream.SendMsg(&etcdserverpb.RangeResponse{Header: header(revision), Count: revision})
		})
		plain := connectTo(t, Config{Endpoints: []string{f.address}})
		c, ctx := plain.Ordered(), within(t, 2*time.Minute)
		get := func(c *Client) int64 {
			t.Helper()
			res, err := c.Get(ctx, "k", WithSerializable())
			require.NoError(t, err)
			require.Equal(t, res.Header.Revision, res.Count)
			return res.Count
		}
		require.Equal(t, int64(10), get(c))
		require.Equal(t, int64(11), get(c))
		require.Equal(t, int64(3), get(plain))
		_, err := c.Put(ctx, "k", "v")
		require.NoError(t, err)
		require.Equal(t, int64(12), get(c))

		short, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err = c.Get(short, "k", WithSerializable())
		require.True(t, errors.Is(err, context.DeadlineExceeded), err)
		require.ErrorContains(t, err, "the member is behind an answer that this client has seen")
	})
}
