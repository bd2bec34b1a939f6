package concurrency_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

func ended(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func countKeys(t *testing.T, c *client.Client, prefix string) int {
	t.Helper()
	res, err := c.Get(within(t), prefix, client.WithPrefix(), client.WithCountOnly())
	require.NoError(t, err)
	return int(res.Count)
}

// A deferred release gets a context that has ended, and the program does not repeat it.
func TestSession_RetriesAFailedRelease(t *testing.T) {
	t.Parallel()
	c := connect(t, open(t))
	s := session(t, c)
	m, e := concurrency.NewMutex(s, "mutex"), concurrency.NewElection(s, "election")
	b, d := concurrency.NewBarrier(s, "barrier"), concurrency.NewDoubleBarrier(s, "double", 1)
	for name, calls := range map[string]struct{ get, release func(context.Context) error }{
		"mutex":          {m.Lock, m.Unlock},
		"election":       {func(ctx context.Context) error { return e.Campaign(ctx, "") }, e.Resign},
		"barrier":        {b.Hold, b.Release},
		"double/members": {d.Enter, d.Leave},
	} {
		require.NoError(t, calls.get(within(t)), name)
		require.Equal(t, 1, countKeys(t, c, name+"/"), name)
		require.ErrorIs(t, calls.release(ended(t)), context.Canceled, name)
		isFree(t, c, name)
		require.NoError(t, calls.release(within(t)), name)
	}

	sharing := session(t, c, concurrency.WithLease(s.Lease()))
	require.NoError(t, concurrency.NewMutex(sharing, "mutex").Lock(within(t)))
	time.Sleep(1500 * time.Millisecond) // longer than the pause between retries
	require.Equal(t, 1, countKeys(t, c, "mutex/"), "a retry has released a later lock")
}

// A session of WithLease does not retry.
func TestMutex_AFailedUnlockDoesNotCountForOtherMutexes(t *testing.T) {
	c := connect(t, open(t))
	s := session(t, c, concurrency.WithLease(session(t, c).Lease()))
	failed, next := concurrency.NewMutex(s, "lock"), concurrency.NewMutex(s, "lock")
	require.NoError(t, failed.Lock(within(t)))
	require.Error(t, failed.Unlock(ended(t)))
	require.NoError(t, next.Lock(within(t)))
	require.NoError(t, next.Unlock(within(t)))
	require.Zero(t, countKeys(t, c, "lock/"))

	require.NoError(t, next.Lock(within(t)))
	require.NoError(t, failed.Unlock(within(t)))
	require.Equal(t, 1, countKeys(t, c, "lock/"), "the repeated Unlock has released the lock of another Mutex")
}

func TestMutex_UnlockBesideADelayedWrite(t *testing.T) {
	h, address := &hook{}, open(t)
	c := connect(t, address)
	m := concurrency.NewMutex(session(t, h.connect(t, address)), "lock")
	require.NoError(t, m.Lock(within(t)))
	write := sync.OnceFunc(func() {
		_, err := c.Put(within(t), m.Key(), "", client.WithIgnoreLease())
		require.NoError(t, err)
	})
	h.set(func(_ context.Context, method string, _ any, send func() error) error {
		if strings.HasSuffix(method, "Txn") {
			write()
		}
		return send()
	})
	require.NoError(t, m.Unlock(within(t)))
	require.Zero(t, countKeys(t, c, "lock/"))
}

func TestBarrier_HoldAfterAFailedRelease(t *testing.T) {
	net := &late{}
	c := net.connect(t, open(t))
	b := concurrency.NewBarrier(session(t, c), "b")
	require.NoError(t, b.Hold(within(t)))
	ctx, cancel := context.WithCancel(t.Context())
	net.arm(cancel)
	require.Error(t, b.Release(ctx))
	require.NoError(t, b.Hold(within(t)))
	require.NoError(t, net.deliver())
	require.Equal(t, 1, countKeys(t, c, "b/"))

	require.NoError(t, b.Hold(within(t)))
	require.NoError(t, b.Release(within(t)))
	require.Zero(t, countKeys(t, c, "b/"), "one Release ends repeated holds")
}

func TestQueue_InstancesOfASessionReuseOneKey(t *testing.T) {
	c := connect(t, open(t))
	s := session(t, c)
	for range 10 {
		q := concurrency.NewQueue(s, "q")
		require.NoError(t, q.Enqueue(within(t), "job"))
		_, err := q.Dequeue(within(t))
		require.NoError(t, err)
	}
	require.Equal(t, 1, countKeys(t, c, "q/"))
}

func TestOrphan_LaterCallsLeaveTheKeysOfTheNextSession(t *testing.T) {
	c := connect(t, open(t))
	old := session(t, c)
	old.Orphan()
	require.NoError(t, concurrency.NewMutex(session(t, c, concurrency.WithLease(old.Lease())), "x").Lock(within(t)))
	for name, call := range map[string]func(context.Context) error{
		"Lock":     concurrency.NewMutex(old, "x").Lock,
		"Hold":     concurrency.NewBarrier(old, "x").Hold,
		"Campaign": func(ctx context.Context) error { return concurrency.NewElection(old, "x").Campaign(ctx, "") },
	} {
		require.Error(t, call(within(t)), name)
		require.Equal(t, 1, countKeys(t, c, "x/"), name)
	}
}

func TestOrphan_LaterUsersDoNotKeepTheKeyOfAnUnlock(t *testing.T) {
	c := connect(t, open(t))
	s := session(t, c)
	m := concurrency.NewMutex(s, "x")
	require.NoError(t, m.Lock(within(t)))
	s.Orphan()
	concurrency.ResumeElection(s, "x", "x/gone", 1) // a user that stays, unlike that of a Lock, which fails at once
	require.NoError(t, m.Unlock(within(t)))
	require.Zero(t, countKeys(t, c, "x/"))
}

func TestMutex_UnlockKeepsTheLockOfAnEarlierMutex(t *testing.T) {
	c := connect(t, open(t))
	s := session(t, c)
	earlier, later := concurrency.NewMutex(s, "lock"), concurrency.NewMutex(s, "lock")
	require.NoError(t, earlier.Lock(within(t)))
	require.NoError(t, later.Lock(within(t)))
	require.NoError(t, later.Unlock(within(t)))
	require.Equal(t, 1, countKeys(t, c, "lock/"))
	require.NoError(t, earlier.Unlock(within(t)))
	require.Zero(t, countKeys(t, c, "lock/"))
}
