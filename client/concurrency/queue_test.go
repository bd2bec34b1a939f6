package concurrency_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client/concurrency"
)

func TestPriorityQueue_NewItemDoesNotPassAMoreUrgentOne(t *testing.T) {
	address, h := open(t), &hook{}
	other := concurrency.NewPriorityQueue(session(t, connect(t, address)), "jobs")
	q := concurrency.NewPriorityQueue(session(t, h.connect(t, address)), "jobs")
	require.NoError(t, other.Enqueue(within(t), "old", 5))
	afterRanges(h, func() {
		_, err := other.Dequeue(within(t))
		require.NoError(t, err)
		require.NoError(t, other.Enqueue(within(t), "urgent", 1))
		require.NoError(t, other.Enqueue(within(t), "new", 5))
	})
	item, err := q.Dequeue(within(t))
	require.NoError(t, err)
	require.Equal(t, "urgent", item)
}

func TestQueue_CanceledDequeueReturnsNoItemThatItHasLeft(t *testing.T) {
	h := &hook{}
	c := h.connect(t, open(t))
	q := concurrency.NewQueue(session(t, c), "jobs")
	require.NoError(t, q.Enqueue(within(t), "job"))
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	afterRanges(h, func() {}, cancel)
	item, err := q.Dequeue(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, item)
	require.Equal(t, 1, countKeys(t, c, "jobs/items/"))
}

func TestQueue_DequeueWithoutALeaseLeavesTheItem(t *testing.T) {
	h := &hook{}
	c := h.connect(t, open(t))
	s := session(t, c)
	q := concurrency.NewQueue(s, "jobs")
	require.NoError(t, q.Enqueue(within(t), "job"))
	h.set(func(ctx context.Context, _ string, req any, send func() error) error {
		if _, ok := req.(*etcdserverpb.TxnRequest); ok {
			_, err := c.Revoke(ctx, s.Lease())
			require.NoError(t, err)
		}
		return send()
	})
	item, err := q.Dequeue(within(t))
	require.ErrorIs(t, err, concurrency.ErrSessionExpired)
	require.Empty(t, item)
	require.Equal(t, 1, countKeys(t, c, "jobs/items/"))
}
