package concurrency_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
