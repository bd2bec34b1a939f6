package server

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
)

// A put that returns a large previous value waits for a worker. Its client gives up, and writes another value.
// The first put must not overwrite that value later.
func TestPut_IsDroppedIfItEndsBeforeItsWorker(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "simple")
	release := occupyWorkers(c, root)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	call := alice.open(ctx, "/etcdserverpb.KV/Put")
	require.NoError(t, call.SendMsg(&pb.PutRequest{Key: []byte("large"), Value: []byte("late"), PrevKv: true}))
	require.NoError(t, call.CloseSend())
	_, err := alice.get("little") // a connection handles its requests in order
	require.NoError(t, err)
	waiting := open(c.members[0])
	cancel()
	require.Eventually(t, func() bool { return open(c.members[0]) < waiting }, time.Minute, time.Millisecond)
	require.NoError(t, alice.put("large", "new"))

	release()
	require.Eventually(t, func() bool { return open(c.members[0]) == 0 }, time.Minute, time.Millisecond)
	require.Never(t, func() bool {
		v, err := alice.get("large")
		return err == nil && v != "new"
	}, 500*time.Millisecond, 20*time.Millisecond, "the put was proposed after its call had ended")
}
