package client

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/healthpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/test/member"
)

// well answers checks, reads and puts, as a member does.
func well(revision int64) func(*received) error {
	return func(c *received) error {
		switch c.method {
		case methodHealth:
			c.request(&healthpb.HealthCheckRequest{})
			return c.stream.SendMsg(&healthpb.HealthCheckResponse{})
		case methodRange.path:
			c.request(&etcdserverpb.RangeRequest{})
			return c.stream.SendMsg(&etcdserverpb.RangeResponse{Header: header(revision)})
		}
		return put(revision)(c)
	}
}

// If a member hangs, a read goes to another one after a moment, even if its deadline is near. Later calls
// avoid the member that hangs.
func TestHealth_AMemberThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		hangs.Store(true)
		a := startNear(t, func(c *received) error {
			if hangs.Load() {
				<-c.ctx.Done()
				return c.ctx.Err()
			}
			return well(1)(c)
		})
		b := startNear(t, well(2))
		c := connectTo(t, Config{Endpoints: []string{a.address, b.address}})
		for a.count(methodRange) == 0 {
			res, err := c.Get(within(t, 900*time.Millisecond), "k")
			require.NoError(t, err)
			require.Equal(t, int64(2), res.Header.Revision)
		}
		for range 20 { // writes, too
			_, err := c.Put(within(t, 900*time.Millisecond), "k", "v")
			require.NoError(t, err)
		}
		require.Equal(t, 1, a.count(methodRange))
		require.Zero(t, a.count(methodPut))
		hangs.Store(false)
		require.Eventually(t, func() bool {
			_, err := c.Put(within(t, 20*time.Second), "k", "v")
			return err == nil && a.count(methodPut) > 0
		}, time.Minute, 10*time.Millisecond, "it is used again")
	})
}

// A member that is cut off from the others still has a leader for an election timeout. A read that it got in
// that time goes to another member, too.
func TestHealth_AMemberThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startNear(t, func(c *received) error {
			switch {
			case c.method != methodHealth:
				<-c.ctx.Done()
				return c.ctx.Err()
			case c.nth == 1:
				return well(1)(c)
			}
			return answer(errs.NoLeader.Code(), errs.NoLeader.Error())
		})
		b := startNear(t, well(2))
		c := connectTo(t, Config{Endpoints: []string{a.address, b.address}})
		for a.count(methodRange) == 0 {
			res, err := c.Get(within(t, 5*time.Second), "k")
			require.NoError(t, err)
			require.Equal(t, int64(2), res.Header.Revision)
		}
	})
}

// A write goes to another member if one has no leader.
func TestHealth_AMemberWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startNear(t, func(c *received) error {
			if md, _ := metadata.FromIncomingContext(c.ctx); len(md.Get(requireLeader)) == 0 {
				return answer(codes.Internal, "this call would wait here")
			}
			return answer(errs.NoLeader.Code(), errs.NoLeader.Error())
		})
		b := startNear(t, well(2))
		c := connectTo(t, Config{Endpoints: []string{a.address, b.address}})
		for a.count(methodPut) == 0 {
			_, err := c.Put(within(t, 20*time.Second), "k", "v")
			require.NoError(t, err)
		}
		for range 20 {
			_, err := c.Put(within(t, 20*time.Second), "k", "v")
			require.NoError(t, err)
		}
		require.Equal(t, 1, a.count(methodPut))
	})
}

// A watch does not stay at a member that hangs.
func TestHealth_AWatchLeavesAMemberThatHangs(t *testing.T) {
	t.Run("beside calls", func(t *testing.T) { watchAMemberThatHangs(t, true) })
	t.Run("alone", func(t *testing.T) { watchAMemberThatHangs(t, false) })
}

func watchAMemberThatHangs(t *testing.T, calls bool) {
	synctest.Test(t, func(t *testing.T) {
		a := startNear(t, func(c *received) error {
			if c.method == methodWatch.path {
				c.create()
				c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
			}
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		b := startNear(t, func(c *received) error {
			if c.method != methodWatch.path {
				return well(20)(c)
			}
			if a.count(methodWatch) == 0 {
				return answer(codes.Unavailable, "the test wants the watch to begin at the other member")
			}
			if from := c.create(); from != 11 {
				return answer(codes.InvalidArgument, "the watch does not continue where it was")
			}
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Created: true})
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Events: []*mvccpb.Event{putAt("k", 15)}})
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		c := connectTo(t, Config{Endpoints: []string{a.address, b.address}})
		w := c.Watch(within(t, 2*time.Minute), "k", WithCreatedNotify())
		require.True(t, (<-w).Created)
		began := time.Now()
		for calls && a.count(methodRange) == 0 {
			_, err := c.Get(within(t, time.Minute), "k")
			require.NoError(t, err)
		}
		res := <-w
		require.NoError(t, res.Err())
		require.Len(t, res.Events, 1)
		require.Equal(t, calls, time.Since(began) < watchCheck)
	})
}

func TestHealth_StreamsShareTheirChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks atomic.Int64
		serve := func(c *received) error {
			if c.method != methodWatch.path {
				checks.Add(1)
				return well(10)(c)
			}
			c.create()
			c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
			<-c.ctx.Done()
			return c.ctx.Err()
		}
		c := connectTo(t, Config{Endpoints: []string{startNear(t, serve).address, startNear(t, serve).address}})
		for i := range 20 {
			ctx := metadata.AppendToOutgoingContext(within(t, time.Hour), "stream", strconv.Itoa(i))
			require.True(t, (<-c.Watch(ctx, "k", WithCreatedNotify())).Created)
			time.Sleep(700 * time.Millisecond)
		}
		checks.Store(0)
		time.Sleep(10 * watchCheck)
		require.GreaterOrEqual(t, checks.Load(), int64(10))
		require.LessOrEqual(t, checks.Load(), int64(2*10), "each of the two members may have streams")
	})
}

// A watch begins at one member. Then the endpoints change, and a minute later that member fails.
func TestHealth_AWatchIsCheckedAfterSetEndpoints(t *testing.T) {
	for _, one := range []struct {
		name          string
		before, after string // the members in the endpoints
		leaderless    bool   // the member loses its leader instead of hanging
		pings         time.Duration
	}{
		{"removed", "ab", "bc", false, 0},
		{"removed with one left", "ab", "b", false, 0},
		{"replaced", "a", "b", false, 0},
		{"others added", "a", "ab", false, 0},
		{"others added and leader lost", "a", "ab", true, 0},
		{"others added and leader lost with pings", "a", "ab", true, time.Hour},
	} {
		t.Run(one.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var failed atomic.Bool
				a := startNear(t, func(c *received) error {
					md, _ := metadata.FromIncomingContext(c.ctx)
					switch {
					case failed.Load() && one.leaderless && len(md.Get(requireLeader)) > 0:
						return answer(errs.Status(errs.NoLeader))
					case failed.Load() && !one.leaderless:
					case c.method != methodWatch.path:
						return well(10)(c)
					default:
						c.create()
						c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
					}
					<-c.ctx.Done()
					return c.ctx.Err()
				})
				other := func(c *received) error {
					switch {
					case c.method != methodWatch.path:
						return well(20)(c)
					case a.count(methodWatch) == 0:
						return answer(codes.Unavailable, "the test wants the watch to begin at the other member")
					}
					c.create()
					c.send(&etcdserverpb.WatchResponse{Header: header(20), Created: true})
					c.send(&etcdserverpb.WatchResponse{Header: header(20), Events: []*mvccpb.Event{putAt("k", 15)}})
					<-c.ctx.Done()
					return c.ctx.Err()
				}
				members := map[rune]*fake{'a': a, 'b': startNear(t, other), 'c': startNear(t, other)}
				endpoints := func(names string) (all []string) {
					for _, name := range names {
						all = append(all, members[name].address)
					}
					return all
				}
				c := connectTo(t, Config{Endpoints: endpoints(one.before), DialKeepAliveTime: one.pings})
				w := c.Watch(within(t, 10*time.Minute), "k", WithCreatedNotify())
				require.True(t, (<-w).Created)
				require.NoError(t, c.SetEndpoints(endpoints(one.after)...))
				time.Sleep(time.Minute)
				require.Empty(t, w, "the watch has left a healthy member")
				require.Equal(t, 1, a.count(methodWatch))

				failed.Store(true)
				res, ok := <-w
				require.True(t, ok, "the watch has stayed")
				require.NoError(t, res.Err())
				require.Len(t, res.Events, 1)
			})
		})
	}
}

// slowConn receives 10 KB a second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	time.Sleep(time.Duration(n) * 100 * time.Microsecond)
	return n, err
}

// On a slow link the reply to a check waits behind a large response.
func TestHealth_AMemberThatSendsDataIsNotSilent(t *testing.T) {
	event := putAt("k", 15)
	event.Kv.Value = make([]byte, 500_000)
	large := func(c *received) error {
		switch c.method {
		case methodRange.path:
			return c.stream.SendMsg(&etcdserverpb.RangeResponse{Header: header(20), Kvs: []*mvccpb.KeyValue{event.Kv}})
		case methodWatch.path:
			c.create()
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Created: true})
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Events: []*mvccpb.Event{event}})
			<-c.ctx.Done()
			return c.ctx.Err()
		}
		return well(20)(c)
	}
	slow := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dialNear(ctx, address)
		return slowConn{c}, err
	})
	for name, m := range map[string]method{"watch": methodWatch, "range": methodRange} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := startNear(t, large), startNear(t, large)
				c := connectTo(t, Config{Endpoints: []string{a.address, b.address}, DialOptions: []grpc.DialOption{slow}})
				ctx := within(t, 5*time.Minute)
				if m == methodWatch {
					require.Len(t, (<-c.Watch(ctx, "k", WithRev(15))).Events, 1)
				} else {
					_, err := c.Get(ctx, "k")
					require.NoError(t, err)
				}
				require.Equal(t, 1, a.count(m)+b.count(m))
			})
		})
	}
}

// All calls of a client that need the next token wait for its login.
func TestHealth_ALoginLeavesAMemberThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startNear(t, func(c *received) error {
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		b := startNear(t, func(c *received) error {
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "t"})
		})
		c := connectTo(t, Config{Endpoints: []string{a.address, b.address}, Username: "u", Password: "p"})
		for a.count(methodAuthenticate) == 0 {
			require.NoError(t, c.logIn(within(t, 2*time.Second), c.auth.current()))
		}
	})
}

// A watch does not stay at a member that is cut off from the others, also if the client makes no calls.
func TestHealth_AWatchLeavesAMemberWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startNear(t, func(c *received) error {
			if c.method == methodWatch.path && c.nth == 1 {
				c.create()
				c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
				time.Sleep(3 * time.Second)
			}
			if md, _ := metadata.FromIncomingContext(c.ctx); len(md.Get(requireLeader)) > 0 {
				return answer(errs.NoLeader.Code(), errs.NoLeader.Error())
			}
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		b := startNear(t, func(c *received) error {
			switch {
			case c.method != methodWatch.path:
				return well(20)(c)
			case a.count(methodWatch) == 0:
				return answer(codes.Unavailable, "the test wants the watch to begin at the other member")
			}
			c.create()
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Created: true})
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Events: []*mvccpb.Event{putAt("k", 15)}})
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		c := connectTo(t, Config{Endpoints: []string{a.address, b.address}})
		w := c.Watch(within(t, 2*time.Minute), "k", WithCreatedNotify())
		require.True(t, (<-w).Created)
		res, ok := <-w
		require.True(t, ok, "the watch has stayed")
		require.NoError(t, res.Err())
		require.Len(t, res.Events, 1)
	})
}

// Without a leader in the whole cluster, a watch still delivers the history.
func TestHealth_AWatchWithoutALeaderAnywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := func(c *received) error {
			if md, _ := metadata.FromIncomingContext(c.ctx); len(md.Get(requireLeader)) > 0 {
				return answer(errs.NoLeader.Code(), errs.NoLeader.Error())
			}
			c.create()
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Created: true})
			c.send(&etcdserverpb.WatchResponse{Header: header(20), Events: []*mvccpb.Event{putAt("k", 15)}})
			<-c.ctx.Done()
			return c.ctx.Err()
		}
		c := connectTo(t, Config{Endpoints: []string{startNear(t, lost).address, startNear(t, lost).address}})
		res := <-c.Watch(within(t, 2*time.Minute), "k", WithRev(15))
		require.NoError(t, res.Err())
		require.Len(t, res.Events, 1)
	})
}

// Certificates that are replaced on the disk are those of the next connection.
func TestTLSFiles_FollowTheFiles(t *testing.T) {
	old, next := member.NewAuthority(t, "old"), member.NewAuthority(t, "new")
	var server atomic.Pointer[tls.Config]
	serve := func(ca *member.Authority) {
		certificate, key := ca.Issue("server")
		config := ca.Client(certificate, key)
		config.ClientCAs, config.ClientAuth, config.NextProtos = config.RootCAs, tls.RequireAndVerifyClientCert, []string{"h2"}
		server.Store(config)
	}
	serve(old)
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	f := startFakeOn(t, l, put(1), grpc.Creds(credentials.NewTLS(&tls.Config{
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return server.Load(), nil },
	})))
	certificate, key := old.Issue("client")
	config, err := TLSFiles(certificate, key, old.File())
	require.NoError(t, err)
	c := connectTo(t, Config{Endpoints: []string{f.address}, GetTLS: config})
	_, err = c.Put(within(t, 2*time.Minute), "k", "v")
	require.NoError(t, err)

	serve(next)
	newCertificate, newKey := next.Issue("client")
	for from, to := range map[string]string{newCertificate: certificate, newKey: key, next.File(): old.File()} {
		text, err := os.ReadFile(from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(to, text, 0o600))
	}
	f.cut()
	require.Eventually(t, func() bool {
		_, err := c.Put(within(t, time.Minute), "k", "v")
		return err == nil
	}, time.Minute, 100*time.Millisecond)

	_, err = TLSFiles(certificate, "", "")
	require.ErrorContains(t, err, "certificate is set, but key is not")
}

// Reads that a member answers from its own data need no leader, whatever they are asked with.
func TestHealth_SerializableReadsNeedNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := func(c *received) error {
			if md, _ := metadata.FromIncomingContext(c.ctx); len(md.Get(requireLeader)) > 0 {
				return answer(codes.Unavailable, errs.NoLeader.Error())
			}
			switch c.method {
			case methodTxn.path:
				return c.stream.SendMsg(&etcdserverpb.TxnResponse{Header: header(1)})
			case methodRangeStream.path:
				return c.stream.SendMsg(&etcdserverpb.RangeStreamResponse{RangeResponse: &etcdserverpb.RangeResponse{Header: header(1)}})
			}
			return c.stream.SendMsg(&etcdserverpb.RangeResponse{Header: header(1)})
		}
		c := connectTo(t, Config{Endpoints: []string{startNear(t, lost).address, startNear(t, lost).address}})
		ctx := within(t, time.Minute)
		_, err := c.Execute(ctx, &etcdserverpb.RangeRequest{Key: []byte("k"), Serializable: true})
		require.NoError(t, err)
		_, err = c.Txn().Then(OpGet("k", WithSerializable())).Commit(ctx)
		require.NoError(t, err)
		_, err = c.Execute(ctx, &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{
			{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: &etcdserverpb.RangeRequest{Key: []byte("k"), Serializable: true}}},
		}})
		require.NoError(t, err)
		for _, err := range c.GetStream(ctx, "k", WithSerializable()) {
			require.NoError(t, err)
		}
	})
}

// A member that is too busy for checks still sends the rest of an answer that it has begun.
func TestHealth_ACheckEndsNoAnswerThatHasBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := func(c *received) error {
			if c.method == methodHealth {
				<-c.ctx.Done()
				return c.ctx.Err()
			}
			for _, pause := range []time.Duration{patience + 200*time.Millisecond, checkTimeout} { // the check fails in the second one
				time.Sleep(pause)
				if err := c.stream.SendMsg(&etcdserverpb.RangeStreamResponse{RangeResponse: &etcdserverpb.RangeResponse{Header: header(1)}}); err != nil {
					return err
				}
			}
			return nil
		}
		c := connectTo(t, Config{Endpoints: []string{startNear(t, busy).address, startNear(t, busy).address}})
		parts := 0
		for _, err := range c.GetStream(within(t, 2*time.Minute), "k") {
			require.NoError(t, err)
			parts++
		}
		require.Equal(t, 2, parts)
	})
}

// Large requests of the client delay all calls, checks included.
func TestHealth_AReadWaitsIfAllMembersAreSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(c *received) error {
			select {
			case <-time.After(2 * time.Second):
				return well(1)(c)
			case <-c.ctx.Done():
				return c.ctx.Err()
			}
		}
		c := connectTo(t, Config{Endpoints: []string{startNear(t, slow).address, startNear(t, slow).address}})
		_, err := c.Get(within(t, 5*time.Second), "k")
		require.NoError(t, err)
	})
}

func TestHealth_AWaitingReadGoesToTheMemberThatRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recovers := time.Now().Add(3 * time.Second)
		var first atomic.Int64 // the member that got the read first, and recovers
		hanging := func(id int64) string {
			return startNear(t, func(c *received) error {
				if first.CompareAndSwap(0, id); first.Load() == id && time.Now().After(recovers) {
					return well(id)(c)
				}
				<-c.ctx.Done()
				return c.ctx.Err()
			}).address
		}
		c := connectTo(t, Config{Endpoints: []string{hanging(1), hanging(2)}})
		_, err := c.Get(within(t, 8*time.Second), "k")
		require.NoError(t, err)
	})
}

// One member hangs, so the other one has no leader. Both are doubtful, but the second one can end these reads.
func TestHealth_AReadDoesNotWaitIfAMemberOnlyLacksALeader(t *testing.T) {
	for name, read := range map[string]func(*testing.T, *Client){
		"serializable": func(t *testing.T, c *Client) {
			_, err := c.Get(within(t, 10*time.Minute), "k", WithSerializable())
			require.NoError(t, err)
		},
		"leader required": func(t *testing.T, c *Client) {
			_, err := c.Get(WithRequireLeader(within(t, 10*time.Minute)), "k")
			require.ErrorIs(t, err, errs.NoLeader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := startNear(t, func(c *received) error {
					<-c.ctx.Done()
					return c.ctx.Err()
				})
				b := startNear(t, func(c *received) error {
					if md, _ := metadata.FromIncomingContext(c.ctx); len(md.Get(requireLeader)) > 0 {
						return answer(errs.Status(errs.NoLeader))
					}
					return well(2)(c)
				})
				c := connectTo(t, Config{Endpoints: []string{a.address, b.address}})
				for b.count(methodPut) == 0 { // makes b doubtful
					_, err := c.Put(within(t, time.Second), "k", "v")
					require.Error(t, err)
				}
				for a.count(methodRange) == 0 {
					read(t, c)
				}
			})
		})
	}
}
