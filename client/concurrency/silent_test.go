package concurrency_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

// silentAfter returns a client with two endpoints. The member of the first transaction that matches applies it, and
// sends no answer. It also fails its checks until the client abandons that transaction.
func silentAfter(t *testing.T, address string, matches func(*etcdserverpb.TxnRequest) bool) *client.Client {
	var matched, silent atomic.Bool
	intercept := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if strings.HasSuffix(method, "Health/Check") && silent.Load() {
			return cut
		}
		err := invoke(ctx, method, req, reply, cc, opts...)
		if txn, ok := req.(*etcdserverpb.TxnRequest); !ok || !matches(txn) || matched.Swap(true) {
			return err
		}
		silent.Store(true)
		defer silent.Store(false)
		<-ctx.Done()
		return cut
	}
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{address, "http://" + address}, DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(intercept)}})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, c.Close())
		require.True(t, matched.Load())
	})
	return c
}

func deletes(txn *etcdserverpb.TxnRequest) bool {
	return len(txn.Success) > 0 && txn.Success[0].GetRequestDeleteRange() != nil
}

func TestQueue_DeliversAnItemThatASilentMemberHasRemoved(t *testing.T) {
	q := concurrency.NewQueue(session(t, silentAfter(t, open(t), deletes)), "jobs")
	require.NoError(t, q.Enqueue(within(t), "first"))
	item, err := q.Dequeue(within(t))
	require.NoError(t, err)
	require.Equal(t, "first", item)
}

func TestDoubleBarrier_LeavesASilentMember(t *testing.T) {
	opens := func(txn *etcdserverpb.TxnRequest) bool {
		return len(txn.Success) > 0 && string(txn.Success[0].GetRequestPut().GetKey()) == "work/ready"
	}
	b := concurrency.NewDoubleBarrier(session(t, silentAfter(t, open(t), opens)), "work", 1)
	require.NoError(t, b.Enter(within(t)))
	require.NoError(t, b.Leave(within(t)))
}
