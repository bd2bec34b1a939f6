package concurrency_test

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/client"
	"etcd.alt/client/concurrency"
	"etcd.alt/internal/recipe"
	"etcd.alt/test/member"
)

// goroutines returns the stacks of all goroutines that run code of the client.
func goroutines() string {
	buffer := make([]byte, 16<<20)
	var all []string
	for stack := range strings.SplitSeq(string(buffer[:runtime.Stack(buffer, true)]), "\n\n") {
		if strings.Contains(stack, "etcd.alt/client.") || strings.Contains(stack, "etcd.alt/client/concurrency.") {
			all = append(all, stack)
		}
	}
	return strings.Join(all, "\n\n")
}

// noGoroutines waits for goroutines that are about to end.
func noGoroutines(t *testing.T) {
	t.Helper()
	require.Eventually(t, func() bool { return goroutines() == "" }, time.Minute, time.Millisecond, "%s", goroutines())
}

// A cancelled call whose write has no answer, and lost writes of several names, leave
// goroutines. All of them end with Close, though the member does not answer.
func TestSession_CloseEndsAllGoroutines(t *testing.T) {
	noGoroutines(t)
	h := &hook{}
	c := h.connect(t, open(t))
	s := session(t, c)
	for _, name := range []string{"a", "b", "c"} {
		lost := false
		h.set(func(_ context.Context, method string, _ any, send func() error) error {
			if strings.HasSuffix(method, "Txn") && !lost {
				lost = true
				return cut
			}
			return send()
		})
		require.NoError(t, concurrency.NewMutex(s, name).Lock(within(t)))
	}
	require.Eventually(t, func() bool { return strings.Count(goroutines(), "routineSweep(") == 1 }, time.Minute, time.Millisecond, "one goroutine for all names")

	ctx, cancel := context.WithCancel(t.Context())
	h.set(func(ctx context.Context, method string, _ any, send func() error) error {
		if strings.HasSuffix(method, "Txn") {
			cancel()
			<-ctx.Done()
			return ctx.Err()
		}
		return send()
	})
	require.ErrorIs(t, concurrency.NewMutex(s, "d").Lock(ctx), context.Canceled)
	require.Contains(t, goroutines(), "recipe.writeKey")

	took := member.Stopwatch(t)
	require.NoError(t, s.Close(within(t)))
	require.NoError(t, c.Close())
	require.Less(t, took(), 3*time.Second)
	noGoroutines(t)
}

// Close of the client ends sessions, too, and waits for their goroutines.
func TestSession_EndsWithItsClient(t *testing.T) {
	c := connect(t, open(t))
	s := session(t, c)
	held, waits := concurrency.NewMutex(s, "lock"), concurrency.NewMutex(session(t, c), "lock")
	require.NoError(t, held.Lock(within(t)))
	failed := make(chan error, 1)
	go func() { failed <- waits.Lock(within(t)) }()
	require.Eventually(t, func() bool { return strings.Contains(goroutines(), "awaitDeletion") }, time.Minute, time.Millisecond)
	require.NoError(t, c.Close())
	require.Error(t, <-failed)
	<-s.Done()
	noGoroutines(t)
	_, err := concurrency.NewSession(within(t), c)
	require.ErrorIs(t, err, client.ErrClosed)
}

// A lock cannot be acquired with a session that has ended.
func TestMutex_LockFailsAfterOrphan(t *testing.T) {
	c := connect(t, open(t))
	s := session(t, c)
	s.Orphan()
	require.Error(t, concurrency.NewMutex(s, "lock").Lock(within(t)))
	require.NoError(t, concurrency.NewMutex(session(t, c), "lock").TryLock(within(t)))
}

// The holder keeps the lock and the leadership, so the turn of the waiting calls never comes.
func TestSession_EndsItsWaitingCalls(t *testing.T) {
	c := connect(t, open(t))
	holder, waiter := session(t, c), session(t, c, concurrency.WithTTL(9))
	require.NoError(t, concurrency.NewMutex(holder, "lock").Lock(within(t)))
	require.NoError(t, concurrency.NewElection(holder, "election").Campaign(within(t), "first"))
	locked, elected := make(chan error, 1), make(chan error, 1)
	go func() { locked <- concurrency.NewMutex(waiter, "lock").Lock(within(t)) }()
	go func() { elected <- concurrency.NewElection(waiter, "election").Campaign(within(t), "second") }()
	require.Eventually(t, func() bool { return strings.Count(goroutines(), "awaitDeletion(") == 2 }, time.Minute, time.Millisecond)
	_, err := c.Revoke(within(t), waiter.Lease())
	require.NoError(t, err)
	require.ErrorIs(t, <-locked, concurrency.ErrSessionExpired)
	require.ErrorIs(t, <-elected, recipe.ErrCampaignExpired)
}

// The session ends before the key of a call is written.
func TestSession_ReportsItsEndToCallsWithoutAKey(t *testing.T) {
	s := session(t, connect(t, open(t)))
	s.Orphan()
	require.ErrorIs(t, concurrency.NewMutex(s, "lock").Lock(within(t)), concurrency.ErrSessionExpired)
	require.ErrorIs(t, concurrency.NewMutex(s, "lock").TryLock(within(t)), concurrency.ErrSessionExpired)
	require.ErrorIs(t, concurrency.NewElection(s, "election").Campaign(within(t), "v"), concurrency.ErrCampaignExpired)
}

// A member fails before or after it has applied the revocation.
func TestSession_CloseRepeatsTheRevocation(t *testing.T) {
	h := &hook{also: "LeaseRevoke"}
	c := h.connect(t, open(t))
	for _, applied := range []bool{false, true} {
		s, failed := session(t, c), false
		h.set(func(_ context.Context, method string, _ any, send func() error) error {
			if !strings.HasSuffix(method, "LeaseRevoke") || failed {
				return send()
			}
			if failed = true; applied {
				require.NoError(t, send())
			}
			return cut
		})
		require.NoError(t, s.Close(within(t)))
		require.True(t, failed)
		res, err := c.TimeToLive(within(t), s.Lease())
		require.NoError(t, err)
		require.EqualValues(t, -1, res.TTL)
	}
}

func TestSession_CloseEndsWithoutAQuorum(t *testing.T) {
	h := &hook{also: "LeaseRevoke"}
	s := session(t, h.connect(t, open(t)))
	h.set(func(context.Context, string, any, func() error) error { return cut })
	defer h.set(nil)
	require.Equal(t, codes.Unavailable, status.Code(s.Close(within(t))))
}
