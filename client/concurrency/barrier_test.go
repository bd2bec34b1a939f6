package concurrency_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client/concurrency"
)

// The sessions arrive one by one, and depart in the same order. A slow machine only lowers the count.
func TestDoubleBarrier_OneSessionDoesNotWakeAllOthers(t *testing.T) {
	const members = 40
	h := &hook{}
	c := h.connect(t, open(t))
	var all []*concurrency.DoubleBarrier
	for range members {
		all = append(all, concurrency.NewDoubleBarrier(session(t, c), "work", members))
	}
	var requests atomic.Int64
	h.set(func(_ context.Context, _ string, _ any, send func() error) error {
		requests.Add(1)
		return send()
	})
	for _, step := range []func(*concurrency.DoubleBarrier, context.Context) error{(*concurrency.DoubleBarrier).Enter, (*concurrency.DoubleBarrier).Leave} {
		done := make(chan error, members)
		for _, b := range all {
			go func() { done <- step(b, within(t)) }()
			time.Sleep(5 * time.Millisecond)
		}
		for range all {
			require.NoError(t, <-done)
		}
		require.Less(t, requests.Swap(0), int64(10*members))
	}
}

// afterRead runs do once, after Enter or Leave has read the state of the barrier.
func afterRead(h *hook, do func()) {
	h.set(func(_ context.Context, _ string, req any, send func() error) error {
		err := send()
		if txn, ok := req.(*etcdserverpb.TxnRequest); ok && (len(txn.Compare) == 0 || len(txn.Failure) == 2) {
			h.set(nil)
			do()
		}
		return err
	})
}

func TestDoubleBarrier_EnterNeedsNoFurtherStepOfOtherSessions(t *testing.T) {
	for name, keys := range map[string][]string{
		"the others die after their joins":       {"work/members/a", "work/members/b"},
		"the round begins with an earlier count": {"work/ready"},
	} {
		t.Run(name, func(t *testing.T) {
			h := &hook{}
			c := h.connect(t, open(t))
			afterRead(h, func() {
				for _, key := range keys {
					_, err := c.Put(within(t), key, "")
					require.NoError(t, err)
				}
			})
			require.NoError(t, concurrency.NewDoubleBarrier(session(t, c), "work", 3).Enter(within(t)))
		})
	}
}

func TestDoubleBarrier_LeaveDoesNotWaitForASessionOfTheNextRound(t *testing.T) {
	h := &hook{}
	c := h.connect(t, open(t))
	b := concurrency.NewDoubleBarrier(session(t, c), "work", 1)
	require.NoError(t, b.Enter(within(t)))
	_, err := c.Put(within(t), "work/members/next", "")
	require.NoError(t, err)
	afterRead(h, func() {
		_, err := c.Delete(within(t), "work/ready")
		require.NoError(t, err)
	})
	require.NoError(t, b.Leave(within(t)))
}

// afterRanges runs the nth step after the nth range.
func afterRanges(h *hook, steps ...func()) {
	h.set(func(_ context.Context, _ string, req any, send func() error) error {
		err := send()
		if _, ok := req.(*etcdserverpb.RangeRequest); ok && len(steps) > 0 {
			steps[0]()
			steps = steps[1:]
		}
		return err
	})
}

// The holds overlap at first. Then the barrier is open for one revision.
func TestBarrier_WaitSeesAShortOpening(t *testing.T) {
	address, h := open(t), &hook{}
	c := connect(t, address)
	one, two := concurrency.NewBarrier(session(t, c), "gate"), concurrency.NewBarrier(session(t, c), "gate")
	waiter := concurrency.NewBarrier(session(t, h.connect(t, address)), "gate")
	require.NoError(t, one.Hold(within(t)))
	afterRanges(h, func() {
		for _, step := range []func(context.Context) error{two.Hold, one.Release, two.Release, two.Hold} {
			require.NoError(t, step(within(t)))
		}
	})
	require.NoError(t, waiter.Wait(within(t)))
}

func TestBarrier_WaitGoesOnIfTheOpeningIsCompacted(t *testing.T) {
	address, h := open(t), &hook{}
	c := connect(t, address)
	holder := concurrency.NewBarrier(session(t, c), "gate")
	waiter := concurrency.NewBarrier(session(t, h.connect(t, address)), "gate")
	require.NoError(t, holder.Hold(within(t)))
	ranges := 0
	h.set(func(ctx context.Context, _ string, _ any, send func() error) error {
		if ranges++; ranges != 2 {
			defer func() { require.NoError(t, holder.Release(ctx)) }()
			return send()
		}
		require.NoError(t, holder.Hold(ctx))
		now, err := c.Get(ctx, "any")
		require.NoError(t, err)
		_, err = c.Compact(ctx, now.Header.Revision)
		require.NoError(t, err)
		return send()
	})
	require.NoError(t, waiter.Wait(within(t)))
	require.Equal(t, 4, ranges, "held, compacted, held, open")
}

func TestBarrier_RepeatedHoldFailsAfterTheSessionHasEnded(t *testing.T) {
	s := session(t, connect(t, open(t)))
	b := concurrency.NewBarrier(s, "gate")
	require.NoError(t, b.Hold(within(t)))
	require.NoError(t, s.Close(within(t)))
	require.ErrorIs(t, b.Hold(within(t)), errs.LeaseNotFound)
}
