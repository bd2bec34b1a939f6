package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// A member loses its tokens at each restart. A watch without events continues after any
// number of restarts, because each new login succeeds.
func TestAQuietWatchOutlivesTokens(t *testing.T) {
	const restarts = 6
	tokens, valid := 0, ""
	watches := 0
	f := startFake(t, func(c *received) error {
		if c.method == methodAuthenticate.path {
			var r etcdserverpb.AuthenticateRequest
			c.request(&r)
			tokens++
			valid = string(rune('a' + tokens))
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Header: header(1), Token: valid})
		}
		c.create()
		if c.token() != valid {
			return answer(codes.Unauthenticated, errs.InvalidAuthToken.Error())
		}
		watches++
		c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
		if watches <= restarts {
			valid = "" // the member has restarted
			return answer(codes.Unavailable, "etcdserver: server stopped")
		}
		c.send(&etcdserverpb.WatchResponse{Header: header(11), Events: []*mvccpb.Event{putAt("k", 11)}})
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p"})
	res, ok := <-c.Watch(within(t, 2*time.Minute), "k")
	require.True(t, ok)
	require.NoError(t, res.Err(), "after %d logins, each of which was followed by a watcher that was created", tokens)
	require.Len(t, res.Events, 1)
}

func TestRequestProgress_IsRepeatedOnTheNextStream(t *testing.T) {
	f := startFake(t, func(c *received) error {
		c.create()
		c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
		if err := c.stream.RecvMsg(&etcdserverpb.WatchRequest{}); err != nil || c.nth == 1 {
			return answer(codes.Unavailable, "etcdserver: server stopped")
		}
		c.send(&etcdserverpb.WatchResponse{Header: header(20), WatchId: progressOfAll})
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}})
	w := c.Watch(within(t, time.Minute), "k")
	c.RequestProgress()
	require.EqualValues(t, 20, (<-w).Header.GetRevision())
}

// A member of etcd 3.4 answers a progress request at once, although a watch that it has just created lacks old events.
func TestRequestProgress_AnEarlyAnswerSkipsNoEvents(t *testing.T) {
	for name, answering := range map[string]int{"during the creation": 1, "repeated on the next stream": 2} {
		t.Run(name, func(t *testing.T) {
			creating, requested, resumed := make(chan struct{}), make(chan struct{}), make(chan int64, 1)
			f := startFake(t, func(c *received) error {
				start := c.create()
				if c.nth > answering {
					resumed <- start
					<-c.ctx.Done()
					return c.ctx.Err()
				}
				if c.nth == 1 {
					close(creating)
					<-requested
				}
				c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
				c.request(&etcdserverpb.WatchRequest{}) // for progress
				if c.nth == answering {
					c.send(&etcdserverpb.WatchResponse{Header: header(10), WatchId: progressOfAll})
				}
				return answer(codes.Unavailable, "etcdserver: server stopped")
			})
			c := connectTo(t, Config{Endpoints: []string{f.address}})
			w := c.Watch(within(t, time.Minute), "k", WithRev(5))
			<-creating
			c.RequestProgress()
			close(requested)
			require.EqualValues(t, 10, (<-w).Header.GetRevision())
			require.EqualValues(t, 5, <-resumed)
		})
	}
}
