package concurrency_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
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

// The write that exceeds the quota is applied, and is still answered with NoSpace.
func TestQueue_RefusedDequeueReturnsNoItemThatItHasLeft(t *testing.T) {
	for _, tc := range []struct {
		refusal *errs.Error
		applied bool
		want    string
	}{
		{errs.PermissionDenied, false, ""},
		{errs.NoSpace, false, ""}, {errs.NoSpace, true, "job"},
		{errs.TooManyRequests, false, ""}, {errs.TooManyRequests, true, "job"},
	} {
		h := &hook{}
		q := concurrency.NewQueue(session(t, h.connect(t, open(t))), "jobs")
		require.NoError(t, q.Enqueue(within(t), "job"))
		h.set(func(_ context.Context, _ string, req any, send func() error) error {
			if _, ok := req.(*etcdserverpb.TxnRequest); !ok {
				return send()
			}
			if tc.applied {
				require.NoError(t, send())
			}
			return status.Error(errs.Status(tc.refusal))
		})
		item, err := q.Dequeue(within(t))
		require.ErrorIs(t, err, tc.refusal)
		require.Equal(t, tc.want, item)
	}
}
