package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// serveKeepAlive answers each keep-alive with the result of ttl, which is 0 if the lease does not
// exist. A negative result closes the connection.
func serveKeepAlive(c *received, ttl func(id int64) int64) error {
	for {
		var r etcdserverpb.LeaseKeepAliveRequest
		if err := c.stream.RecvMsg(&r); err != nil {
			return err
		}
		left := ttl(r.ID)
		if left < 0 {
			return c.cutOff()
		}
		if err := c.stream.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: r.ID, TTL: left}); err != nil {
			return err
		}
	}
}

// drained waits until the channel is closed, and returns the number of responses before that.
func drained(out <-chan *LeaseKeepAliveResponse) (n int) {
	for range out {
		n++
	}
	return n
}

func TestKeepAlive_ContinuesOnANewStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 4 // in seconds
		var asked atomic.Int64
		f := startNear(t, func(c *received) error {
			n := 0
			return serveKeepAlive(c, func(id int64) int64 {
				asked.Add(1)
				if n++; c.nth < 4 && n > 4 {
					return -1 // the stream breaks again and again
				}
				if id == 2 && c.nth == 4 {
					return 0
				}
				return ttl
			})
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		ctx, cancel := context.WithCancel(t.Context())
		first, err := c.KeepAlive(ctx, 1)
		require.NoError(t, err)
		second, err := c.KeepAlive(ctx, 2)
		require.NoError(t, err)
		third, err := c.KeepAlive(ctx, 1)
		require.NoError(t, err)
		require.Positive(t, drained(second), "it is gone")
		require.Equal(t, 4, f.count(methodLeaseKeepAlive))
		for range 5 {
			require.Equal(t, int64(ttl), (<-first).TTL)
		}
		cancel()
		drained(first)
		drained(third)
		require.Eventually(t, c.keeper.over, time.Minute, time.Millisecond, "the routine ends with its leases")
		require.Less(t, asked.Load(), int64(200), "three times in a TTL, and for each stream")
	})
}

func TestKeepAlive_GivesUpWithoutAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		f := startNear(t, func(c *received) error {
			return serveKeepAlive(c, func(int64) int64 {
				if silent.Load() {
					<-c.ctx.Done()
				}
				return 3
			})
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		out, err := c.KeepAlive(t.Context(), 1)
		require.NoError(t, err)
		require.NotNil(t, <-out)
		began := time.Now()
		silent.Store(true)
		drained(out)
		require.InDelta(t, 3, time.Since(began).Seconds(), 0.1)
	})
}

// A member hangs: it accepts requests and answers none. The client keeps the leases alive at
// another member.
func TestLeasesOutliveAMemberThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs [2]atomic.Bool
		var asked [2]atomic.Int64
		var endpoints []string
		for i := range hangs {
			f := startNear(t, func(c *received) error {
				return serveKeepAlive(c, func(int64) int64 {
					if hangs[i].Load() {
						<-c.ctx.Done()
					}
					asked[i].Add(1)
					return 5 // seconds
				})
			})
			endpoints = append(endpoints, f.address)
		}
		c := connectTo(t, Config{Endpoints: endpoints})
		ctx, cancel := context.WithCancel(t.Context())
		out, err := c.KeepAlive(ctx, 1)
		require.NoError(t, err)
		for turn := range 4 {
			require.NotNil(t, <-out)
			from := 0
			if asked[1].Load() > asked[0].Load() {
				from = 1
			}
			asked[0].Store(0)
			asked[1].Store(0)
			hangs[from].Store(true)
			hangs[1-from].Store(false)
			for range 2 {
				_, alive := <-out
				require.True(t, alive, "turn %d: the lease was given up though the other member answers", turn)
			}
			require.Positive(t, asked[1-from].Load(), "turn %d", turn)
		}
		cancel()
		drained(out)
	})
}

// The client keeps its stream to a member that answers slowly.
func TestLeasesAtASlowMemberAreKept(t *testing.T) {
	for name, one := range map[string]struct {
		leases    int64
		ttl       int64
		takes, by time.Duration
	}{
		"very many":   {1000, 60, time.Millisecond, 6 * time.Second},
		"a short TTL": {1, 9, 2100 * time.Millisecond, 14 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startNear(t, func(c *received) error {
					return serveKeepAlive(c, func(int64) int64 {
						c.pause(one.takes)
						return one.ttl
					})
				})
				c := connectTo(t, Config{Endpoints: []string{f.address}, Logger: zap.NewNop()})
				givenUp := keepMany(t, c, one.leases, WithGranted(time.Now(), one.ttl))
				time.Sleep(one.by)
				require.Zero(t, givenUp.Load())
				require.Equal(t, 1, f.count(methodLeaseKeepAlive), "streams")
			})
		})
	}
}

// Lease 2 keeps the stream open. The first answer for lease 1 is delayed until its caller has left and a second one has come.
func TestKeepAlive_IgnoresTheAnswerForAnEarlierCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ttls := make(chan int64, 3)
		defer close(ttls)
		f := startNear(t, func(c *received) error { return serveKeepAlive(c, func(int64) int64 { return <-ttls }) })
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		keep := func(ctx context.Context, id LeaseID) <-chan *LeaseKeepAliveResponse {
			out, err := c.KeepAlive(ctx, id)
			require.NoError(t, err)
			return out
		}
		ttls <- 600
		<-keep(t.Context(), 2)
		drained(keep(within(t, time.Second), 1))
		second := keep(t.Context(), 1)
		synctest.Wait()
		ttls <- 60
		ttls <- 0
		require.Zero(t, drained(second))

		ttls <- 30 // the ID was granted again
		require.EqualValues(t, 30, (<-keep(t.Context(), 1)).GetTTL())
		require.Equal(t, 1, f.count(methodLeaseKeepAlive))
	})
}

func TestCloseEndsKeepAlives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error { return serveKeepAlive(c, func(int64) int64 { return 60 }) })
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		out, err := c.KeepAlive(t.Context(), 1)
		require.NoError(t, err)
		require.NotNil(t, <-out)
		require.NoError(t, c.Close())
		drained(out)
		_, err = c.KeepAlive(t.Context(), 1)
		require.ErrorIs(t, err, ErrKeepAliveHalted)
		require.Eventually(t, c.keeper.over, time.Minute, time.Millisecond)
	})
}

func TestKeepAliveOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error {
			if c.nth == 1 {
				return answer(codes.Unavailable, "etcdserver: no leader")
			}
			return serveKeepAlive(c, func(id int64) int64 { return 10 * (id % 2) })
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		res, err := c.KeepAliveOnce(within(t, 2*time.Minute), 1)
		require.NoError(t, err)
		require.Equal(t, int64(10), res.TTL)
		_, err = c.KeepAliveOnce(within(t, 2*time.Minute), 2)
		require.True(t, errors.Is(err, errs.LeaseNotFound), err)
	})
}

// If a member does not answer, the next stream goes to another one. gRPC chooses members in turn,
// and other calls in between have turns, too.
func TestKeepAlive_AsksAnotherMemberThanTheSilentOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var endpoints []string
		for i := range 3 {
			f := startNear(t, func(c *received) error {
				return serveKeepAlive(c, func(int64) int64 {
					if i < 2 {
						<-c.ctx.Done()
					}
					return 10
				})
			})
			endpoints = append(endpoints, f.address)
		}
		c := connectTo(t, Config{Endpoints: endpoints})
		ctx := within(t, 2*time.Minute)
		for range 2 {
			began := time.Now()
			res, err := c.KeepAliveOnce(ctx, 1)
			require.NoError(t, err)
			require.Equal(t, int64(10), res.TTL)
			require.Less(t, time.Since(began), 10*time.Second)
		}
		var connected members
		require.Eventually(t, func() bool { // connecting takes a moment
			stream, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, methodWatch.path)
			require.NoError(t, err)
			connected.add(stream)
			return len(connected.all) == len(endpoints)
		}, time.Minute, time.Millisecond)
		for range 10 {
			var asked members
			for range endpoints {
				_, err := c.openKeepAlive(ctx, "", &asked)
				require.NoError(t, err)
				for range rand.IntN(3) { // other calls
					_, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, methodWatch.path)
					require.NoError(t, err)
				}
			}
			require.Len(t, asked.all, len(endpoints))
		}
	})
}

// keepMany keeps n leases alive, and counts those that were given up.
func keepMany(t *testing.T, c *Client, n int64, options ...KeepAliveOption) (givenUp *atomic.Int64) {
	t.Helper()
	givenUp = &atomic.Int64{}
	for i := range n {
		out, err := c.KeepAlive(t.Context(), LeaseID(1<<62+i), options...)
		require.NoError(t, err)
		go func() {
			drained(out)
			givenUp.Add(1)
		}()
	}
	return givenUp
}

// With very many leases, requests and answers do not block each other.
func TestVeryManyLeasesAreKeptAlive(t *testing.T) {
	const leases = 20_000
	var asked atomic.Int64
	f := startFake(t, func(c *received) error {
		return serveKeepAlive(c, func(int64) int64 { asked.Add(1); return 600 })
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Logger: zap.NewNop()})
	// Without WithGranted, a lease without an answer is given up after five seconds. A slow machine
	// needs more time.
	givenUp := keepMany(t, c, leases, WithGranted(time.Now(), 600))
	require.Eventually(t, func() bool { return asked.Load() >= leases }, 5*time.Minute, 5*time.Millisecond)
	require.Zero(t, givenUp.Load())
	require.Less(t, asked.Load(), int64(2*leases), "three times in a TTL")
}

// A member hangs and reads nothing more. The client gives the leases up in time, although it cannot
// send.
func TestManyLeasesAtAMemberThatStandsStill(t *testing.T) {
	const leases = 5000
	var stands atomic.Bool
	f := startFake(t, func(c *received) error {
		for n := 0; n < leases && !stands.Load(); n++ {
			var r etcdserverpb.LeaseKeepAliveRequest
			if err := c.stream.RecvMsg(&r); err != nil {
				return err
			}
			if err := c.stream.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: r.ID, TTL: 3}); err != nil {
				return err
			}
		}
		stands.Store(true)
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Logger: zap.NewNop()})
	givenUp := keepMany(t, c, leases)
	require.Eventually(t, func() bool { return givenUp.Load() == leases }, time.Minute, 10*time.Millisecond)
}

// A token that is refused again and again is not renewed without a pause.
func TestATokenThatIsRefusedForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logins atomic.Int64
		f := startNear(t, func(c *received) error {
			if c.method == methodAuthenticate.path {
				logins.Add(1)
				var r etcdserverpb.AuthenticateRequest
				c.request(&r)
				return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "x"})
			}
			return answer(codes.Unauthenticated, "etcdserver: invalid auth token")
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p", Logger: zap.NewNop()})
		out, err := c.KeepAlive(t.Context(), 1)
		require.NoError(t, err)
		drained(out)
		require.Less(t, logins.Load(), int64(20))
	})
}

// The token has expired, and logins fail for a minute. A wrong password only slows the attempts down.
func TestKeepAlive_OutlastsFailedLogins(t *testing.T) {
	for _, refusal := range []error{errs.Timeout, errs.TooManyRequests, errs.AuthFailed} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var tokens atomic.Int64
			f := startNear(t, func(c *received) error {
				login := c.method == methodAuthenticate.path
				switch {
				case login && c.nth > 1 && time.Since(began) < time.Minute:
					return answer(errs.Status(refusal))
				case login:
					tokens.Add(1)
					return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "x"})
				case tokens.Load() < 2:
					return answer(errs.Status(errs.InvalidAuthToken))
				}
				return serveKeepAlive(c, func(int64) int64 { return 120 })
			})
			c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "u", Password: "p", DialTimeout: 2 * time.Second, Logger: zap.NewNop()})
			out, err := c.KeepAlive(t.Context(), 1, WithGranted(began, 120))
			require.NoError(t, err)
			_, renewed := <-out
			require.True(t, renewed, refusal)
			if refusal == errs.AuthFailed {
				require.Less(t, f.count(methodAuthenticate), 30)
			}
		})
	}
}

// Before the first answer, the client takes the TTL of the lease from WithGranted.
func TestTheTTLOfAGrantIsKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error {
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		began := time.Now()
		short, err := c.KeepAlive(t.Context(), 1, WithGranted(began, 1))
		require.NoError(t, err)
		_, err = c.KeepAlive(t.Context(), 2, WithGranted(began, 60))
		require.NoError(t, err)
		_, err = c.KeepAlive(t.Context(), 3)
		require.NoError(t, err)
		left := func(id LeaseID) time.Duration {
			c.keeper.mu.Lock()
			defer c.keeper.mu.Unlock()
			return c.keeper.mu.kept[id].deadline.Sub(began)
		}
		require.Equal(t, time.Minute, left(2))
		require.Equal(t, firstTTL, left(3))
		drained(short)
		require.InDelta(t, 1, time.Since(began).Seconds(), 0.1)
	})
}

// sendIsBlocked reports whether a keep-alive stream is blocked in a send.
func sendIsBlocked() bool {
	stacks := make([]byte, 8<<20)
	for one := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(one, "keepStream).routineSend") && strings.Contains(one, "SendMsg") && strings.Contains(one, "select") {
			return true
		}
	}
	return false
}

// A keep-alive stream is blocked in a send, because the member does not read. Each of these events
// ends the send and the stream.
func TestABlockedSendIsCut(t *testing.T) {
	const leases = 12_000 // more than a stream takes without being read
	for name, end := range map[string]func(c *received) error{
		"the contexts end":         nil,
		"the client is closed":     nil,
		"the connection is lost":   func(c *received) error { return c.cutOff() },
		"no leader, says a member": func(*received) error { return answer(codes.Unavailable, errs.NoLeader.Error()) },
	} {
		t.Run(name, func(t *testing.T) {
			now, cut := make(chan struct{}), make(chan struct{})
			f := startFake(t, func(c *received) error {
				if c.nth > 1 {
					return serveKeepAlive(c, func(int64) int64 { return 300 })
				}
				defer close(cut)
				select {
				case <-c.ctx.Done():
					return c.ctx.Err()
				case <-now:
				}
				return end(c)
			}, grpc.InitialWindowSize(1<<16), grpc.InitialConnWindowSize(1<<16)) // that do not grow
			c, err := New(t.Context(), Config{Endpoints: []string{f.address}})
			require.NoError(t, err)
			closed := false
			defer func() {
				if !closed {
					c.Close()
				}
			}()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var all []<-chan *LeaseKeepAliveResponse
			for i := range LeaseID(leases) {
				out, err := c.KeepAlive(ctx, 1<<62+i, WithGranted(time.Now(), 600))
				require.NoError(t, err)
				all = append(all, out)
			}
			require.Eventually(t, sendIsBlocked, time.Minute, 20*time.Millisecond)
			switch name {
			case "the contexts end":
				cancel()
			case "the client is closed":
				closed = true
				c.Close()
			default:
				close(now)
				for _, out := range all {
					require.NotNil(t, <-out, "over another stream")
				}
				cancel()
			}
			select {
			case <-cut:
			case <-time.After(time.Minute):
				t.Fatal("the stream stays")
			}
			for _, out := range all {
				drained(out)
			}
			require.Eventually(t, c.keeper.over, time.Minute, time.Millisecond)
			require.False(t, sendIsBlocked())
		})
	}
}

// nobody returns an address without a listener.
func nobody(t *testing.T) string {
	t.Helper()
	return member.FreeAddress(t)
}

// Without a member, a lease is given up when its TTL has passed. Later, another client may already
// have its locks.
func TestKeepAlive_EndsInTimeWithoutAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connectTo(t, Config{Endpoints: []string{nowhere()}, Logger: zap.NewNop()})
		const leases = 8
		var ends sync.WaitGroup
		for i := range leases {
			end := time.Now().Add(time.Second + time.Duration(i)*60*time.Millisecond)
			out, err := c.KeepAlive(t.Context(), LeaseID(i+1), WithGranted(end.Add(-time.Second), 1))
			require.NoError(t, err)
			ends.Go(func() {
				drained(out)
				late := time.Since(end)
				assert.Positive(t, late)
				assert.Less(t, late, 2*shortestLook)
			})
		}
		ends.Wait()
	})
}

// All leases of a client share a stream. A member ends the stream if the user may not renew one of
// them. The client keeps the others alive.
func TestKeepAlive_ARefusalConcernsOneLeaseOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const refused = 1
		f := startNear(t, func(c *received) error {
			requests := make(chan int64)
			go func() {
				defer close(requests)
				var r etcdserverpb.LeaseKeepAliveRequest
				for c.stream.RecvMsg(&r) == nil {
					requests <- r.ID
				}
			}()
			for id := range requests {
				batch := []int64{id}
				for wait := time.After(20 * time.Millisecond); wait != nil; {
					select {
					case id, ok := <-requests:
						if !ok {
							return nil
						}
						batch = append(batch, id)
					case <-wait:
						wait = nil
					}
				}
				if slices.Contains(batch, refused) {
					go func() { // until RecvMsg fails
						for range requests {
						}
					}()
					return answer(codes.PermissionDenied, "etcdserver: permission denied")
				}
				for _, id := range batch {
					if err := c.stream.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: id, TTL: 4}); err != nil {
						return err
					}
				}
			}
			return nil
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}, Logger: zap.NewNop()})
		began := time.Now()
		bad, err := c.KeepAlive(t.Context(), refused, WithGranted(began, 60))
		require.NoError(t, err)
		good, err := c.KeepAlive(t.Context(), 2, WithGranted(began, 4))
		require.NoError(t, err)
		for time.Since(began) < 9*time.Second {
			require.NotNil(t, <-good, "after %v", time.Since(began))
		}
		require.Zero(t, drained(bad))
	})
}

// A member that refuses a renewal must not end the attempt at a slower one. If that one never answers, the first is asked again.
func TestKeepAliveOnce_OneMemberIsSlowAndOneRefuses(t *testing.T) {
	for name, tc := range map[string]struct{ delay, refusesFor time.Duration }{
		"the slow member answers":      {2 * time.Second, time.Hour},
		"the refusing member recovers": {time.Hour, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				slow := startNear(t, func(c *received) error {
					return serveKeepAlive(c, func(int64) int64 {
						select {
						case <-time.After(tc.delay):
						case <-c.ctx.Done():
						}
						return 10
					})
				})
				refusing := startNear(t, func(c *received) error {
					if time.Since(began) < tc.refusesFor {
						return answer(codes.Unavailable, "etcdserver: no leader")
					}
					return serveKeepAlive(c, func(int64) int64 { return 10 })
				})
				c := connectTo(t, Config{Endpoints: []string{slow.address, refusing.address}})
				res, err := c.KeepAliveOnce(within(t, 5*time.Second), 1)
				require.NoError(t, err)
				require.Equal(t, int64(10), res.TTL)
			})
		})
	}
}
