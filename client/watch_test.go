package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// create reads the request for a watcher, and returns its start revision.
func (c *received) create() int64 {
	var r etcdserverpb.WatchRequest
	c.request(&r)
	return r.GetCreateRequest().GetStartRevision()
}

func (c *received) send(m *etcdserverpb.WatchResponse) { must(c.stream.SendMsg(m)) }

func header(revision int64) *etcdserverpb.ResponseHeader {
	return &etcdserverpb.ResponseHeader{Revision: revision}
}

func putAt(key string, revision int64) *mvccpb.Event {
	return &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: revision}}
}

// On a new stream, a watch continues after the last delivered revision or progress response. A
// fragment of a revision does not count as delivered.
func TestWatch_ContinuesOnANewStream(t *testing.T) {
	f := startFake(t, func(c *received) error {
		start := c.create()
		if c.nth == 3 {
			require.Equal(t, int64(12), start)
			return c.cutOff()
		}
		c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
		switch c.nth {
		case 1:
			require.Zero(t, start)
			return answer(codes.Unavailable, "etcdserver: server stopped")
		case 2:
			require.Equal(t, int64(11), start, "behind the revision at which it was created")
			c.send(&etcdserverpb.WatchResponse{Header: header(12), Events: []*mvccpb.Event{putAt("a", 11)}})
			c.send(&etcdserverpb.WatchResponse{Header: header(12), Fragment: true, Events: []*mvccpb.Event{putAt("b", 12)}})
			return answer(codes.Unavailable, "etcdserver: server stopped")
		case 4:
			require.Equal(t, int64(12), start)
			c.send(&etcdserverpb.WatchResponse{Header: header(12), Fragment: true, Events: []*mvccpb.Event{putAt("b", 12)}})
			c.send(&etcdserverpb.WatchResponse{Header: header(12), Events: []*mvccpb.Event{putAt("c", 12)}})
			return answer(codes.Unavailable, "etcdserver: server stopped")
		case 5:
			require.Equal(t, int64(13), start)
			c.send(&etcdserverpb.WatchResponse{Header: header(20), WatchId: -1})
			return answer(codes.Unavailable, "etcdserver: no leader")
		default:
			require.Equal(t, int64(21), start)
			c.send(&etcdserverpb.WatchResponse{Header: header(0), Canceled: true, CompactRevision: 30})
			<-c.ctx.Done()
			return c.ctx.Err()
		}
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}})
	w := c.Watch(within(t, 2*time.Minute), "k", WithPrefix(), WithFragment(), WithCreatedNotify())
	var told []string
	var last WatchResponse
	for res := range w {
		switch {
		case res.Created:
			told = append(told, "created")
		case res.IsProgressNotify():
			told = append(told, "progress")
		}
		keys := ""
		for _, e := range res.Events {
			keys += string(e.Kv.Key)
		}
		if keys != "" {
			told = append(told, keys)
		}
		last = res
	}
	require.Equal(t, []string{"created", "a", "bc", "progress"}, told)
	require.True(t, last.Canceled)
	require.ErrorIs(t, last.Err(), errs.Compacted)
	require.Equal(t, int64(30), last.CompactRevision)
	require.Equal(t, 6, f.count(methodWatch))
}

func TestWatch_EndsWithAPermanentError(t *testing.T) {
	for name, tc := range map[string]struct {
		code    codes.Code
		text    string
		leader  bool // is required
		streams int
		want    error
	}{
		"without a right":                  {codes.PermissionDenied, "etcdserver: permission denied", false, 1, errs.PermissionDenied},
		"without a leader that it demands": {codes.Unavailable, "etcdserver: no leader", true, 1, errs.NoLeader},
	} {
		t.Run(name, func(t *testing.T) {
			f := startFake(t, func(c *received) error {
				c.create()
				return answer(tc.code, tc.text)
			})
			c := connectTo(t, Config{Endpoints: []string{f.address}})
			ctx := within(t, 2*time.Minute)
			if tc.leader {
				ctx = WithRequireLeader(ctx)
			}
			res := <-c.Watch(ctx, "k")
			require.True(t, res.Canceled)
			require.ErrorIs(t, res.Err(), tc.want)
			require.Equal(t, tc.streams, f.count(methodWatch))
		})
	}
}

// The reason in a response is returned as an error, too.
func TestWatch_Refused(t *testing.T) {
	f := startFake(t, func(c *received) error {
		c.create()
		c.send(&etcdserverpb.WatchResponse{Header: header(10), WatchId: -1, Created: true, Canceled: true, CancelReason: "etcdserver: permission denied"})
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}})
	w := c.Watch(within(t, 2*time.Minute), "k")
	res := <-w
	require.True(t, res.Canceled)
	require.ErrorIs(t, res.Err(), errs.PermissionDenied)
	require.Equal(t, "etcdserver: permission denied", res.CancelReason)
	_, open := <-w
	require.False(t, open)
}

// After a compaction the member keeps the ID of a watch until the client cancels it.
func TestWatch_CancelsACompactedWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		canceled := make(chan int64, 1)
		f := startNear(t, func(c *received) error {
			c.create()
			c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
			c.create()
			c.send(&etcdserverpb.WatchResponse{Header: header(10), WatchId: 1, Created: true})
			c.send(&etcdserverpb.WatchResponse{WatchId: 1, Canceled: true, CompactRevision: 8})
			var r etcdserverpb.WatchRequest
			c.request(&r)
			canceled <- r.GetCancelRequest().GetWatchId()
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		ctx := within(t, 2*time.Minute)
		require.True(t, (<-c.Watch(ctx, "live", WithCreatedNotify())).Created)
		past := <-c.Watch(ctx, "past", WithRev(5))
		require.ErrorIs(t, past.Err(), errs.Compacted)
		select {
		case id := <-canceled:
			require.Equal(t, int64(1), id)
		case <-time.After(time.Minute):
			t.Fatal("the member keeps the watch")
		}
	})
}

func TestWatch_EndsWithTheClient(t *testing.T) {
	f := startFake(t, func(c *received) error {
		c.create()
		c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c, err := New(within(t, 2*time.Minute), Config{Endpoints: []string{f.address}})
	require.NoError(t, err)
	w := c.Watch(t.Context(), "k", WithCreatedNotify())
	require.True(t, (<-w).Created)
	require.NoError(t, c.Close())
	res := <-w
	require.ErrorIs(t, res.Err(), ErrClosed)
	_, open := <-w
	require.False(t, open)
	require.Empty(t, c.watches.mu.streams)
}

// A member of upstream's etcd may answer a progress request after it has created a watch that was requested later.
func TestWatch_ALateProgressResponseCoversNoLaterWatch(t *testing.T) {
	asked, resumed := make(chan struct{}), make(chan int64, 1)
	f := startFake(t, func(c *received) error {
		if c.nth == 1 {
			require.Zero(t, c.create())
			c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
			c.request(&etcdserverpb.WatchRequest{}) // for progress
			close(asked)
			require.Equal(t, int64(5), c.create())
			c.send(&etcdserverpb.WatchResponse{Header: header(10), WatchId: 1, Created: true})
			c.send(&etcdserverpb.WatchResponse{Header: header(10), WatchId: -1})
			return answer(codes.Unavailable, "etcdserver: server stopped")
		}
		for {
			var r etcdserverpb.WatchRequest
			if err := c.stream.RecvMsg(&r); err != nil {
				return err
			}
			if create := r.GetCreateRequest(); string(create.GetKey()) == "past" {
				select { // the client resumes again and again, until the test ends
				case resumed <- create.StartRevision:
				case <-c.ctx.Done():
				}
				return answer(codes.Unavailable, "etcdserver: server stopped")
			}
			c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
		}
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}})
	ctx := within(t, 2*time.Minute)
	live := c.Watch(ctx, "live", WithCreatedNotify())
	require.True(t, (<-live).Created)
	c.RequestProgress()
	<-asked
	c.Watch(ctx, "past", WithRev(5))
	require.Equal(t, int64(5), <-resumed)
	progress := <-live
	require.True(t, progress.IsProgressNotify())
}

// The token in the metadata decides what a member shows.
func TestWatch_SharesNoStreamWithOtherMetadata(t *testing.T) {
	seen := make(chan string, 3)
	f := startFake(t, func(c *received) error {
		seen <- c.token()
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}})
	ctx := within(t, 2*time.Minute)
	for _, user := range []string{"alice", "bob"} {
		c.Watch(metadata.AppendToOutgoingContext(ctx, "token", user), "k")
		select {
		case token := <-seen:
			require.Equal(t, user, token)
		case <-ctx.Done():
			t.Fatalf("the watch of %s has the stream of another user", user)
		}
	}
}

func TestWatch_CanceledWithoutAMemberLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connectTo(t, Config{Endpoints: []string{nowhere()}})
		c.Watch(t.Context(), "stays")
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			for range c.Watch(ctx, "k") {
			}
			cancel()
		}
		synctest.Wait()
		c.watches.mu.Lock()
		defer c.watches.mu.Unlock()
		queued := 0
		for _, streams := range c.watches.mu.streams {
			queued += len(streams[0].creates)
		}
		require.Equal(t, 1, queued)
	})
}
