package concurrency_test

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
	"etcd.alt/server"
	"etcd.alt/test/member"
)

// open starts a member and returns its address.
func open(t *testing.T) string {
	t.Helper()
	c := server.Default()
	c.DataDir = filepath.Join(t.TempDir(), "data")
	c.ListenClientURLs = []url.URL{{Scheme: "http", Host: member.FreeAddress(t)}}
	c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: member.FreeAddress(t)}}
	c.UnsafeNoFsync = true
	m, err := server.Start(t.Context(), c, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })
	return m.ClientAddresses()[0].String()
}

func connect(t *testing.T, address string) *client.Client {
	t.Helper()
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{address}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() }) // a test may have closed it
	return c
}

func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func session(t *testing.T, c *client.Client, options ...concurrency.SessionOption) *concurrency.Session {
	t.Helper()
	s, err := concurrency.NewSession(within(t), c, options...)
	require.NoError(t, err)
	return s
}

func TestMutex_IsExclusive(t *testing.T) {
	address := open(t)
	var held, rounds atomic.Int64
	var last int64
	var wg sync.WaitGroup
	for range 8 {
		c := connect(t, address)
		wg.Go(func() {
			s := session(t, c)
			m := concurrency.NewMutex(s, "lock")
			for range 10 {
				require.NoError(t, m.Lock(within(t)))
				require.Equal(t, int64(1), held.Add(1))
				require.Greater(t, m.Revision(), last, "a fencing token rises")
				last = m.Revision()
				res, err := c.Txn().If(m.IsOwner()).Then(client.OpPut("guarded", fmt.Sprint(last))).Commit(within(t))
				require.NoError(t, err)
				require.True(t, res.Succeeded)
				held.Add(-1)
				require.NoError(t, m.Unlock(within(t)))
				rounds.Add(1)
			}
			require.ErrorIs(t, m.Unlock(within(t)), concurrency.ErrLockReleased)
			require.NoError(t, s.Close(within(t)))
		})
	}
	wg.Wait()
	require.Equal(t, int64(80), rounds.Load())
}

func TestTryLock(t *testing.T) {
	c := connect(t, open(t))
	one, two := concurrency.NewMutex(session(t, c), "lock"), concurrency.NewMutex(session(t, c), "lock")
	require.NoError(t, one.TryLock(within(t)))
	require.ErrorIs(t, two.TryLock(within(t)), concurrency.ErrLocked)
	require.Empty(t, two.Key())
	res, err := c.Txn().If(two.IsOwner()).Commit(within(t))
	require.NoError(t, err)
	require.False(t, res.Succeeded)
	require.NoError(t, one.Unlock(within(t)))
	require.NoError(t, two.TryLock(within(t)))
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, one.Lock(short), context.DeadlineExceeded)
	require.Eventually(t, func() bool { // at once, unless the answer to its write was still on the way
		list, err := c.Get(within(t), "lock/", client.WithPrefix(), client.WithCountOnly())
		return err == nil && list.Count == 1
	}, time.Minute, time.Millisecond, "a cancelled call is not in the queue")
}

// The locks of a process that fails are held until its TTL has passed, and not much longer.
func TestSession_LocksExpireAfterTheTTL(t *testing.T) {
	t.Parallel() // it waits
	address := open(t)
	c := connect(t, address)
	dead := session(t, connect(t, address), concurrency.WithTTL(6))
	m := concurrency.NewMutex(dead, "lock")
	require.NoError(t, m.Lock(within(t)))
	began := time.Now()
	_, err := c.KeepAliveOnce(within(t), dead.Lease())
	require.NoError(t, err)
	dead.Orphan()
	<-dead.Done()
	s := session(t, c)
	require.NoError(t, concurrency.NewMutex(s, "lock").Lock(within(t)))
	require.GreaterOrEqual(t, time.Since(began), 6*time.Second)

	lost := session(t, c, concurrency.WithTTL(10))
	_, err = c.Revoke(within(t), lost.Lease())
	require.NoError(t, err)
	select {
	case <-lost.Done():
	case <-time.After(time.Minute):
		require.Fail(t, "a session whose lease is gone is not told")
	}

	again := session(t, c, concurrency.WithLease(s.Lease()))
	require.NoError(t, concurrency.NewMutex(again, "lock").TryLock(within(t)), "the lock is the lease's")
}

func TestElection(t *testing.T) {
	c := connect(t, open(t))
	one, two := concurrency.NewElection(session(t, c), "e"), concurrency.NewElection(session(t, c), "e")
	_, err := one.Leader(within(t))
	require.ErrorIs(t, err, concurrency.ErrElectionNoLeader)
	require.ErrorIs(t, one.Proclaim(within(t), "x"), concurrency.ErrElectionNotLeader)

	seen := make(chan string, 10)
	watching, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		for res, err := range concurrency.Observe(watching, c, "e") {
			if err != nil {
				ended <- err
				return
			}
			seen <- string(res.Kvs[0].Value)
		}
	}()
	saw := func(want string) {
		t.Helper()
		select {
		case got := <-seen:
			require.Equal(t, want, got)
		case <-time.After(time.Minute):
			require.Fail(t, "not seen", want)
		}
	}

	require.NoError(t, one.Campaign(within(t), "a"))
	saw("a")
	for res, err := range one.Observe(within(t)) {
		require.NoError(t, err)
		require.Equal(t, one.Key(), string(res.Kvs[0].Key))
		require.GreaterOrEqual(t, res.Header.Revision, one.Rev())
		break
	}
	won := make(chan error, 1)
	go func() { won <- two.Campaign(within(t), "b") }()
	require.NoError(t, one.Proclaim(within(t), "a2"))
	saw("a2")
	require.NoError(t, one.Resign(within(t)))
	require.NoError(t, <-won)
	saw("b")
	kv, err := one.Leader(within(t))
	require.NoError(t, err)
	require.Equal(t, two.Key(), string(kv.Key))
	require.Equal(t, two.Rev(), kv.CreateRevision)

	resumed := concurrency.ResumeElection(session(t, c), "e", two.Key(), two.Rev())
	require.NoError(t, resumed.Resign(within(t)))
	require.ErrorIs(t, two.Proclaim(within(t), "too late"), concurrency.ErrElectionNotLeader)
	stop()
	require.ErrorIs(t, <-ended, context.Canceled)
}

// Callers that are cancelled at any moment leave no keys, although their session goes on.
func TestCancelledCalls_LeaveNoKeys(t *testing.T) {
	c := connect(t, open(t))
	holder := concurrency.NewMutex(session(t, c), "lock")
	require.NoError(t, holder.Lock(within(t)))
	s := session(t, c)
	for i := range 100 {
		short, cancel := context.WithTimeout(t.Context(), time.Duration(i)*20*time.Microsecond)
		err := concurrency.NewMutex(s, "lock").Lock(short)
		cancel()
		require.Error(t, err)
	}
	alone := func() bool {
		res, err := c.Get(within(t), "lock/", client.WithPrefix(), client.WithCountOnly())
		return err == nil && res.Count == 1
	}
	require.Eventually(t, alone, time.Minute, 10*time.Millisecond)
	require.NoError(t, holder.Unlock(within(t)))
	require.NoError(t, concurrency.NewMutex(s, "lock").TryLock(within(t)))
}

// A session with a lease that was never renewed ends after the granted TTL.
func TestSession_EndsAfterTheGrantedTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // a busy machine does not delay its clock
		l := bufconn.Listen(64 << 10)
		silent := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			if method, _ := grpc.MethodFromServerStream(stream); method == "/etcdserverpb.Lease/LeaseGrant" {
				if err := stream.RecvMsg(&etcdserverpb.LeaseGrantRequest{}); err != nil {
					return err
				}
				time.Sleep(time.Second) // in flight: the lease exists already
				return stream.SendMsg(&etcdserverpb.LeaseGrantResponse{ID: 7, TTL: 8})
			}
			<-stream.Context().Done()
			return stream.Context().Err()
		}))
		go silent.Serve(l)
		defer silent.Stop()
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }
		c, err := client.New(t.Context(), client.Config{Endpoints: []string{"silent:1"}, DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}})
		require.NoError(t, err)
		defer c.Close()
		began := time.Now()
		<-session(t, c).Done()
		require.InDelta(t, 8, time.Since(began).Seconds(), 0.1, "a guess would be 5 s")
	})
}
