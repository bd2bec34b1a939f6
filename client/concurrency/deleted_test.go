package concurrency_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

// holder has the calls that a Mutex and an Election have in common.
type holder struct {
	get, release func(context.Context) error
	key          func() string
}

// eachKindOfHolder runs a test for Mutex and for Election. Their name is "name".
func eachKindOfHolder(t *testing.T, test func(t *testing.T, c *client.Client, newHolder func(*concurrency.Session) holder)) {
	t.Run("Mutex", func(t *testing.T) {
		test(t, connect(t, open(t)), func(s *concurrency.Session) holder {
			m := concurrency.NewMutex(s, "name")
			return holder{m.Lock, m.Unlock, m.Key}
		})
	})
	t.Run("Election", func(t *testing.T) {
		test(t, connect(t, open(t)), func(s *concurrency.Session) holder {
			e := concurrency.NewElection(s, "name")
			return holder{func(ctx context.Context) error { return e.Campaign(ctx, "") }, e.Resign, e.Key}
		})
	})
}

// getAndLose lets h win, and then deletes its key as an operator would.
func getAndLose(t *testing.T, c *client.Client, h holder) {
	require.NoError(t, h.get(within(t)))
	_, err := c.Delete(within(t), h.key())
	require.NoError(t, err)
}

func TestDeletedKey_ItsHolderKeepsNoCancelledCallInTheQueue(t *testing.T) {
	eachKindOfHolder(t, func(t *testing.T, c *client.Client, newHolder func(*concurrency.Session) holder) {
		s := session(t, c)
		getAndLose(t, c, newHolder(s))
		require.NoError(t, newHolder(session(t, c)).get(within(t)))

		ctx, cancel := context.WithCancel(within(t))
		defer cancel()
		failed := make(chan error, 1)
		go func() { failed <- newHolder(s).get(ctx) }()
		for countKeys(t, c, "name/") < 2 {
			require.NoError(t, ctx.Err())
			time.Sleep(time.Millisecond)
		}
		cancel()
		require.ErrorIs(t, <-failed, context.Canceled)
		// If the write of the key is not answered yet, the call returns before the key is deleted.
		require.Eventually(t, func() bool { return countKeys(t, c, "name/") == 1 }, 20*time.Second, time.Millisecond)
	})
}

func TestDeletedKey_ItsHolderDoesNotPreventARelease(t *testing.T) {
	eachKindOfHolder(t, func(t *testing.T, c *client.Client, newHolder func(*concurrency.Session) holder) {
		s := session(t, c)
		getAndLose(t, c, newHolder(s))
		next := newHolder(s)
		require.NoError(t, next.get(within(t)))
		require.NoError(t, next.release(within(t)))
		require.Zero(t, countKeys(t, c, "name/"))
	})
}

func TestDeletedKey_ItsHolderReleasesNoLaterKey(t *testing.T) {
	eachKindOfHolder(t, func(t *testing.T, c *client.Client, newHolder func(*concurrency.Session) holder) {
		s := session(t, c)
		first := newHolder(s)
		getAndLose(t, c, first)
		require.NoError(t, newHolder(s).get(within(t)))
		require.NoError(t, first.release(within(t)))
		require.Equal(t, 1, countKeys(t, c, "name/"))
	})
}

func TestDeletedKey_ItsHolderDoesNotStopTheRetryOfARelease(t *testing.T) {
	eachKindOfHolder(t, func(t *testing.T, c *client.Client, newHolder func(*concurrency.Session) holder) {
		s := session(t, c)
		getAndLose(t, c, newHolder(s))
		next := newHolder(s)
		require.NoError(t, next.get(within(t)))
		require.ErrorIs(t, next.release(ended(t)), context.Canceled)
		isFree(t, c, "name")
	})
}

func TestDeletedKey_ARepeatedHoldClosesTheBarrierAgain(t *testing.T) {
	c := connect(t, open(t))
	b := concurrency.NewBarrier(session(t, c), "name")
	require.NoError(t, b.Hold(within(t)))
	_, err := c.Delete(within(t), "name/", client.WithPrefix())
	require.NoError(t, err)
	require.NoError(t, b.Hold(within(t)))
	require.Error(t, b.Hold(ended(t)))
	require.Equal(t, 1, countKeys(t, c, "name/"))
	require.NoError(t, b.Release(within(t)))
	require.Zero(t, countKeys(t, c, "name/"))
}
