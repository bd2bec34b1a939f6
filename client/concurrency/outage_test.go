package concurrency_test

import (
	"context"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

// hook is a network that the test controls. do is called for each request of a lock, and for
// the requests with which a session looks for lost keys.
type hook struct {
	also string // the name of another method for which do is called

	mu sync.Mutex
	do func(ctx context.Context, method string, req any, send func() error) error
}

func (h *hook) set(do func(ctx context.Context, method string, req any, send func() error) error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.do = do
}

func (h *hook) intercept(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	h.mu.Lock()
	do := h.do
	h.mu.Unlock()
	send := func() error { return invoke(ctx, method, req, reply, cc, opts...) }
	if do == nil || !strings.HasPrefix(method, "/etcdserverpb.KV/") && !strings.HasSuffix(method, "LeaseTimeToLive") && path.Base(method) != h.also {
		return send()
	}
	return do(ctx, method, req, send)
}

func (h *hook) connect(t *testing.T, address string) *client.Client {
	t.Helper()
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{address}, DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(h.intercept)}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

var cut = status.Error(codes.Unavailable, "error reading from server: EOF")

// cutFor returns a do for a network that fails for the duration d from now on.
func cutFor(d time.Duration) func(context.Context, string, any, func() error) error {
	began := time.Now()
	return func(_ context.Context, _ string, _ any, send func() error) error {
		if time.Since(began) < d {
			return cut
		}
		return send()
	}
}

// await returns when a channel is closed, or when the test has failed: a request that waits holds up Close of its client.
func await(t *testing.T, c <-chan struct{}) {
	select {
	case <-c:
	case <-t.Context().Done():
	}
}

// untilQueued returns a context that is cancelled when n sessions are in the queue of a name.
func untilQueued(t *testing.T, c *client.Client, name string, n int64) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for ctx.Err() == nil {
			if res, err := c.Get(ctx, name+"/", client.WithPrefix(), client.WithCountOnly()); err == nil && res.Count == n {
				return
			}
			time.Sleep(time.Millisecond)
		}
	}()
	return ctx
}

// isFree waits until the queue of a name is empty.
func isFree(t *testing.T, c *client.Client, name string) {
	t.Helper()
	require.Eventually(t, func() bool {
		res, err := c.Get(within(t), name+"/", client.WithPrefix(), client.WithCountOnly())
		return err == nil && res.Count == 0
	}, time.Minute, 20*time.Millisecond, "an unused key stays")
}

// A leader campaigns again, and that call is cancelled. It does not overwrite the value that
// the leader proclaims afterwards.
func TestElection_CancelledCampaignOverwritesNothing(t *testing.T) {
	h := &hook{}
	s := session(t, h.connect(t, open(t)))
	e := concurrency.NewElection(s, "e")
	require.NoError(t, e.Campaign(within(t), "first"))
	held, may, farewell := make(chan struct{}), make(chan struct{}), make(chan struct{}, 1)
	var first atomic.Bool
	h.set(func(_ context.Context, _ string, _ any, send func() error) error {
		if first.CompareAndSwap(false, true) {
			close(held)
			await(t, may)
		}
		return send()
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-held
		cancel()
	}()
	require.ErrorIs(t, e.Campaign(ctx, "old"), context.Canceled)
	require.NoError(t, e.Proclaim(within(t), "new"))
	h.set(func(_ context.Context, method string, _ any, send func() error) error {
		if strings.HasSuffix(method, "Range") {
			select {
			case farewell <- struct{}{}:
			default:
			}
		}
		return send()
	})
	close(may)
	<-farewell // the campaign has ended, and cleans up
	kv, err := e.Leader(within(t))
	require.NoError(t, err)
	require.Equal(t, "new", string(kv.Value))
}

// One session wins an election with two Election values, and resigns with both.
func TestElection_LastResignationLeavesNoKey(t *testing.T) {
	address := open(t)
	c := connect(t, address)
	t.Run("put late", func(t *testing.T) {
		net := &late{}
		s := session(t, net.connect(t, address))
		one, two := concurrency.NewElection(s, "late"), concurrency.NewElection(s, "late")
		net.arm(nil)
		require.NoError(t, one.Campaign(within(t), "a"))
		require.NoError(t, two.Campaign(within(t), "b"))
		require.NoError(t, one.Resign(within(t)))
		require.NoError(t, net.deliver())
		require.NoError(t, two.Resign(within(t)))
		isFree(t, c, "late")
	})
	t.Run("of a third that gave up", func(t *testing.T) {
		s := session(t, c)
		one, two := concurrency.NewElection(s, "third"), concurrency.NewElection(s, "third")
		require.NoError(t, one.Campaign(within(t), "a"))
		require.NoError(t, two.Campaign(within(t), "b"))
		require.NoError(t, one.Resign(within(t)))
		other := concurrency.NewElection(session(t, c), "third")
		require.NoError(t, other.Campaign(within(t), "x"))
		require.ErrorIs(t, concurrency.NewElection(s, "third").Campaign(untilQueued(t, c, "third", 2), "c"), context.Canceled)
		require.NoError(t, other.Resign(within(t)))
		isFree(t, c, "third")
	})
}

// A session lost its leadership. It campaigns again and is cancelled, and then it is no
// candidate.
func TestElection_CancelledCampaignAfterALossLeavesNoKey(t *testing.T) {
	c := connect(t, open(t))
	s, others := session(t, c), session(t, c)
	one, two, other := concurrency.NewElection(s, "e"), concurrency.NewElection(s, "e"), concurrency.NewElection(others, "e")
	require.NoError(t, one.Campaign(within(t), "a"))
	require.NoError(t, two.Campaign(within(t), "b"))
	require.NoError(t, one.Resign(within(t)))
	require.NoError(t, other.Campaign(within(t), "x"))
	require.ErrorIs(t, two.Campaign(untilQueued(t, c, "e", 2), "c"), context.Canceled)
	require.Empty(t, two.Key())
	require.NoError(t, other.Resign(within(t)))
	isFree(t, c, "e")

	// A lock was released, but the answer was lost.
	h := &hook{}
	s = session(t, h.connect(t, c.Endpoints()[0]))
	m, guest := concurrency.NewMutex(s, "lock"), concurrency.NewMutex(others, "lock")
	require.NoError(t, m.Lock(within(t)))
	unlocking, stop := context.WithCancel(t.Context())
	h.set(func(_ context.Context, method string, _ any, send func() error) error {
		err := send()
		if strings.HasSuffix(method, "Txn") {
			stop()
			return cut
		}
		return err
	})
	require.Error(t, m.Unlock(unlocking), "it does not know")
	h.set(nil)
	require.NoError(t, guest.Lock(within(t)))
	require.ErrorIs(t, m.Lock(untilQueued(t, c, "lock", 2)), context.Canceled)
	require.Empty(t, m.Key())
	require.NoError(t, guest.Unlock(within(t)))
	isFree(t, c, "lock")
}

// A session with the same lease that never campaigned does not resign for another.
func TestElection_ResignWithoutACampaign(t *testing.T) {
	c := connect(t, open(t))
	s := session(t, c)
	require.NoError(t, concurrency.NewMutex(s, "lock").Lock(within(t)))
	again := session(t, c, concurrency.WithLease(s.Lease()))
	over, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, concurrency.NewMutex(again, "lock").Lock(over), context.Canceled)
	require.ErrorIs(t, concurrency.NewElection(again, "lock").Campaign(over, ""), context.Canceled)
	require.ErrorIs(t, concurrency.NewMutex(session(t, c), "lock").TryLock(within(t)), concurrency.ErrLocked)
}

func TestElection_LateResignationDeletesNothing(t *testing.T) {
	net := &late{}
	s := session(t, net.connect(t, open(t)))
	e := concurrency.NewElection(s, "e")
	require.NoError(t, e.Campaign(within(t), "first"))
	ctx, cancel := context.WithCancel(t.Context())
	net.arm(cancel)
	require.Error(t, e.Resign(ctx))
	require.NoError(t, e.Campaign(within(t), "second"))
	require.NoError(t, net.deliver())
	kv, err := e.Leader(within(t))
	require.NoError(t, err, "it was won anew after the resignation")
	require.Equal(t, "second", string(kv.Value))
}

// Unlock has the deadline of its caller, which may be longer than that of a cancelled call.
func TestMutex_UnlockHasTheCallersDeadline(t *testing.T) {
	t.Parallel()
	h := &hook{}
	s := session(t, h.connect(t, open(t)))
	m := concurrency.NewMutex(s, "lock")
	require.NoError(t, m.Lock(within(t)))
	h.set(cutFor(7 * time.Second))
	require.NoError(t, m.Unlock(within(t)))
}

// The sweep of a session fails once. The key that it should delete arrives afterwards.
func TestSession_SweepRetriesAfterAnError(t *testing.T) {
	t.Parallel()
	address := open(t)
	for _, failure := range []error{status.Error(codes.Unknown, "etcdserver: too many requests"), status.Error(codes.Unavailable, "etcdserver: no leader")} {
		h := &hook{}
		s, err := concurrency.NewSession(client.WithRequireLeader(within(t)), h.connect(t, address))
		require.NoError(t, err)
		m := concurrency.NewMutex(s, "lock")
		var mu sync.Mutex
		lost, failed := false, make(chan struct{})
		again := &etcdserverpb.TxnRequest{}
		h.set(func(_ context.Context, method string, req any, send func() error) error {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case strings.HasSuffix(method, "Txn") && !lost:
				lost = true
				proto.Merge(again, req.(proto.Message))
				return cut
			case strings.HasSuffix(method, "LeaseTimeToLive") && failed != nil:
				close(failed)
				failed = nil
				return failure
			}
			return send()
		})
		hasFailed := failed
		require.NoError(t, m.Lock(within(t)))
		<-hasFailed
		require.NoError(t, m.Unlock(within(t)))
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		require.NoError(t, conn.Invoke(within(t), "/etcdserverpb.KV/Txn", again, &etcdserverpb.TxnResponse{}))
		require.NoError(t, conn.Close())
		isFree(t, connect(t, address), "lock")
	}
}

// The cluster is unreachable when a call is cancelled, for longer than the clean-up tries.
func TestMutex_CleanUpIsRetried(t *testing.T) {
	t.Parallel()
	address := open(t)
	c := connect(t, address)
	holder := concurrency.NewMutex(session(t, c), "lock")
	require.NoError(t, holder.Lock(within(t)))
	h := &hook{}
	s := session(t, h.connect(t, address))
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() { failed <- concurrency.NewMutex(s, "lock").Lock(ctx) }()
	require.Eventually(t, func() bool {
		res, err := c.Get(within(t), "lock/", client.WithPrefix(), client.WithCountOnly())
		return err == nil && res.Count == 2
	}, time.Minute, 10*time.Millisecond)
	h.set(cutFor(time.Hour))
	cancel()
	err := <-failed
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorContains(t, err, "failed to leave the queue")
	h.set(nil)
	require.NoError(t, holder.Unlock(within(t)))
	isFree(t, c, "lock")
}

// The same after the call has returned, so that it cannot return an error.
func TestMutex_CleanUpAfterTheCallIsRetried(t *testing.T) {
	t.Parallel()
	address := open(t)
	h := &hook{}
	s := session(t, h.connect(t, address))
	ctx, cancel := context.WithCancel(t.Context())
	held, may := make(chan struct{}), make(chan struct{})
	h.set(func(_ context.Context, method string, _ any, send func() error) error {
		if strings.HasSuffix(method, "Txn") {
			close(held)
			await(t, may)
		}
		return send()
	})
	go func() {
		<-held
		cancel()
	}()
	require.ErrorIs(t, concurrency.NewMutex(s, "lock").Lock(ctx), context.Canceled)
	h.set(cutFor(time.Hour))
	began := time.Now()
	close(may)
	c := connect(t, address)
	require.Eventually(t, func() bool {
		res, err := c.Get(within(t), "lock/", client.WithPrefix(), client.WithCountOnly())
		return err == nil && res.Count == 1
	}, time.Minute, 10*time.Millisecond, "it was put late")
	time.Sleep(time.Until(began.Add(7 * time.Second))) // longer than the clean-up tries
	h.set(nil)
	isFree(t, c, "lock")
}
