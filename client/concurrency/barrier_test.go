package concurrency_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
