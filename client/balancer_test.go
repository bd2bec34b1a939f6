package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// One of two members refuses all calls. After each attempt, another call takes the turn of the second member.
func TestBalancer_RepeatsACallAtTheNextMember(t *testing.T) {
	for name, call := range map[string]func(context.Context, *Client) error{
		"put":   func(ctx context.Context, c *Client) error { _, err := c.Put(ctx, "k", "v"); return err },
		"login": func(ctx context.Context, c *Client) error { return c.logIn(ctx, c.auth.current()) },
		"stream": func(ctx context.Context, c *Client) error {
			_, _, err := openStream[etcdserverpb.ResponseHeader](ctx, c, methodRangeStream, &etcdserverpb.RangeRequest{})
			return err
		},
		"watch": func(ctx context.Context, c *Client) error {
			<-c.Watch(ctx, "k", WithCreatedNotify())
			return ctx.Err()
		},
		"one renewal": func(ctx context.Context, c *Client) error { _, err := c.KeepAliveOnce(ctx, 7); return err },
		"renewals": func(ctx context.Context, c *Client) error {
			answers, err := c.KeepAlive(ctx, 7)
			if err == nil && <-answers == nil {
				return errs.LeaseNotFound
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var refusals atomic.Int64
				learner := startNear(t, func(c *received) error {
					if c.method != methodStatus.path {
						refusals.Add(1)
					}
					return answer(errs.Status(errs.NotSupportedForLearner))
				})
				voter := startNear(t, func(c *received) error {
					switch c.method {
					case methodWatch.path:
						c.create()
						c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
						<-c.ctx.Done()
					case methodLeaseKeepAlive.path:
						c.request(&etcdserverpb.LeaseKeepAliveRequest{})
						return c.stream.SendMsg(&LeaseKeepAliveResponse{ID: 7, TTL: 60})
					}
					return c.stream.SendMsg(&etcdserverpb.ResponseHeader{})
				})
				c := connectTo(t, Config{Endpoints: []string{learner.address, voter.address}, Username: "alice", Password: "pw",
					DialTimeout: time.Minute, DialOptions: interleaved()})
				synctest.Wait()
				for refusals.Store(0); refusals.Load() == 0; {
					takeTurn(t.Context(), c.conn)
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					require.NoError(t, call(ctx, c))
					cancel()
					synctest.Wait()
				}
				require.EqualValues(t, 1, refusals.Load())
			})
		})
	}
}

// takeTurn makes a call that advances the balancer.
func takeTurn(ctx context.Context, conn *grpc.ClientConn) {
	_ = conn.Invoke(ctx, methodStatus.path, &etcdserverpb.StatusRequest{}, &etcdserverpb.StatusResponse{})
}

// interleaved returns options that call takeTurn after each attempt, except after the first login.
func interleaved() []grpc.DialOption {
	var loggedIn atomic.Bool
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(ctx context.Context, path string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption) error {
			err := next(ctx, path, req, res, conn, o...)
			if path != methodStatus.path && loggedIn.Load() {
				takeTurn(context.Background(), conn)
			}
			loggedIn.CompareAndSwap(false, err == nil)
			return err
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, path string, next grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			defer takeTurn(context.Background(), conn)
			return next(ctx, d, conn, path, o...)
		}),
	}
}
