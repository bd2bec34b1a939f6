package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// An ordered client asks again if a member is behind what it has seen. Each client has an order of its
// own.
func TestOrdered_ReadsNeverGoBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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

func TestOrdered_AsksAgainForARevisionThatItHasSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		f := startNear(t, func(c *received) error {
			if calls++; calls%2 == 0 { // every second call reaches a member that lags
				return errs.FutureRev
			}
			return c.stream.SendMsg(&etcdserverpb.RangeResponse{Header: header(6)})
		})
		c, ctx := connectTo(t, Config{Endpoints: []string{f.address}}).Ordered(), within(t, time.Minute)
		for _, revision := range []int64{0, 6} {
			_, err := c.Get(ctx, "k", WithSerializable(), WithRev(revision))
			require.NoError(t, err)
		}
		_, err := c.Get(ctx, "k", WithSerializable(), WithRev(7))
		require.ErrorIs(t, err, errs.FutureRev)
	})
}

// After each of these calls the client has seen revision 20, so it accepts no range at revision 15.
func TestOrdered_RecordsTheRevisionOfAllAnswers(t *testing.T) {
	for name, see := range map[string]func(*testing.T, *Client) *Client{
		"the transaction of a lock": func(t *testing.T, c *Client) *Client {
			c = c.Ordered()
			_, err := c.Recipes(nil).Txn(t.Context(), &etcdserverpb.TxnRequest{})
			require.NoError(t, err)
			return c
		},
		"a list in parts": func(t *testing.T, c *Client) *Client {
			c = c.Ordered()
			for _, err := range c.GetStream(t.Context(), "k") {
				require.NoError(t, err)
			}
			return c
		},
		"a cached key": func(t *testing.T, c *Client) *Client {
			c, release := c.LeasingFor("leases/", 60)
			t.Cleanup(release)
			time.Sleep(time.Second) // the lease is granted
			ordered := c.Ordered()
			for _, c := range []*Client{c, ordered} {
				_, err := c.Get(t.Context(), "k")
				require.NoError(t, err)
			}
			return ordered
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startNear(t, func(c *received) error {
					if c.method == methodRangeStream.path {
						return c.stream.SendMsg(&etcdserverpb.RangeStreamResponse{RangeResponse: &GetResponse{Header: header(20)}})
					}
					return grantsKeys(c)
				})
				c := see(t, connectTo(t, Config{Endpoints: []string{f.address}}))
				_, err := c.Get(within(t, 2*time.Second), "k", WithPrefix(), WithSerializable())
				require.ErrorContains(t, err, "the member is behind an answer that this client has seen")
			})
		})
	}
}
