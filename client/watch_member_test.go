package client_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/client"
)

// next returns the next response of a watch. It fails after a minute.
func next(t *testing.T, w client.WatchChan) client.WatchResponse {
	t.Helper()
	select {
	case res, ok := <-w:
		require.True(t, ok, "the watch has ended")
		return res
	case <-time.After(time.Minute):
		require.FailNow(t, "nothing was told")
		return client.WatchResponse{}
	}
}

// events formats the events of a response.
func events(res client.WatchResponse) []string {
	var out []string
	for _, e := range res.Events {
		s := fmt.Sprintf("%v %s=%s @%d", e.Type, e.Kv.Key, e.Kv.Value, e.Kv.ModRevision)
		if e.PrevKv != nil {
			s += fmt.Sprintf(" was %s", e.PrevKv.Value)
		}
		out = append(out, s)
	}
	return out
}

func TestWatch(t *testing.T) {
	c, ctx := open(t)
	live := c.Watch(ctx, "k", client.WithPrefix(), client.WithPrevKV(), client.WithCreatedNotify())
	created := next(t, live)
	require.True(t, created.Created)
	begun := created.Header.Revision

	_, err := c.Put(ctx, "k1", "a")
	require.NoError(t, err)
	_, err = c.Put(ctx, "other", "x")
	require.NoError(t, err)
	_, err = c.Txn().Then(client.OpPut("k1", "b"), client.OpPut("k2", "c")).Commit(ctx)
	require.NoError(t, err)
	_, err = c.Delete(ctx, "k1")
	require.NoError(t, err)
	want := []string{
		fmt.Sprintf("PUT k1=a @%d", begun+1),
		fmt.Sprintf("PUT k1=b @%d was a", begun+3), fmt.Sprintf("PUT k2=c @%d", begun+3),
		fmt.Sprintf("DELETE k1= @%d was b", begun+4),
	}
	collect := func(w client.WatchChan, n int) (got []string) {
		t.Helper()
		for len(got) < n {
			got = append(got, events(next(t, w))...)
		}
		return got
	}
	require.Equal(t, want, collect(live, 4))
	past := c.Watch(ctx, "k", client.WithPrefix(), client.WithPrevKV(), client.WithRev(begun+1))
	require.Equal(t, want, collect(past, 4))
	filtered := c.Watch(ctx, "k", client.WithPrefix(), client.WithRev(begun+1), client.WithFilterPut())
	require.Equal(t, []string{fmt.Sprintf("DELETE k1= @%d", begun+4)}, collect(filtered, 1))

	c.RequestProgress()
	res := next(t, live)
	require.True(t, res.IsProgressNotify())
	require.Equal(t, begun+4, res.Header.Revision)

	_, err = c.Compact(ctx, begun+3)
	require.NoError(t, err)
	ended := next(t, c.Watch(ctx, "k", client.WithRev(begun+2)))
	require.True(t, ended.Canceled)
	require.ErrorIs(t, ended.Err(), errs.Compacted)
	require.Equal(t, begun+3, ended.CompactRevision)

	ended = next(t, c.Watch(ctx, "k", client.WithLimit(1)))
	require.ErrorContains(t, ended.Err(), "WithLimit does not go with a watch")
}

// A watch that is not read for ten thousand revisions delays no other call, and delivers all
// events in the end.
func TestWatch_UnreadOneDelaysNoCalls(t *testing.T) {
	c, ctx := open(t)
	deaf := c.Watch(ctx, "k", client.WithCreatedNotify())
	begun := next(t, deaf).Header.Revision
	const n = 10_000
	value := fmt.Sprintf("%0200d", 0)
	for i := range n {
		_, err := c.Put(ctx, "k", value)
		require.NoError(t, err, i)
	}
	for want := begun + 1; want <= begun+n; {
		for _, e := range next(t, deaf).Events {
			require.Equal(t, want, e.Kv.ModRevision)
			want++
		}
	}
}

// A watch that overflows is canceled at the member, and created again when its queue has been read.
func TestRequestProgress_IsAnsweredAfterAnOverflow(t *testing.T) {
	for _, first := range []bool{true, false} {
		t.Run(fmt.Sprint("before the overflow: ", first), func(t *testing.T) {
			c, ctx := open(t)
			for range 30 {
				_, err := c.Put(ctx, "k", strings.Repeat("x", 100<<10))
				require.NoError(t, err)
			}
			newest, err := c.Put(ctx, "other", "v") // the answer then looks like a late one to an earlier request
			require.NoError(t, err)
			w := c.Watch(ctx, "k", client.WithRev(1))
			if first {
				c.RequestProgress()
			}
			require.Eventually(t, c.HasLaggingWatch, time.Minute, time.Millisecond)
			if !first {
				c.RequestProgress()
				require.Eventually(t, c.HasSentProgressRequests, time.Minute, time.Millisecond)
			}
			for {
				if res := next(t, w); res.IsProgressNotify() {
					require.Equal(t, newest.Header.Revision, res.Header.Revision)
					return
				}
			}
		})
	}
}

func TestWatch_RequestAboveTheLimitEndsNoOtherWatch(t *testing.T) {
	c, ctx := open(t)
	other := c.Watch(ctx, "k", client.WithCreatedNotify())
	require.True(t, next(t, other).Created)
	res := next(t, c.Watch(ctx, strings.Repeat("x", 2<<20)))
	require.Equal(t, codes.ResourceExhausted, status.Code(res.Err()))
	_, err := c.Put(ctx, "k", "v")
	require.NoError(t, err)
	require.Len(t, next(t, other).Events, 1)
}
