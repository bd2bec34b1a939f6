package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc/codes"

	"etcd.alt/api/etcdserverpb"
)

// Each stream begins with a delay, so one stream after another for all leases would take longer than their TTL.
func TestKeepAlive_KeepsManyLeasesBesideARefusedOne(t *testing.T) {
	const leases, refused = 100, 1
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error {
			c.pause(100 * time.Millisecond)
			for {
				var r etcdserverpb.LeaseKeepAliveRequest
				if err := c.stream.RecvMsg(&r); err != nil {
					return err
				}
				if r.ID == refused {
					return answer(codes.PermissionDenied, "etcdserver: permission denied")
				}
				if err := c.stream.SendMsg(&LeaseKeepAliveResponse{ID: r.ID, TTL: 4}); err != nil {
					return err
				}
			}
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}, Logger: zap.NewNop()})
		for id := range LeaseID(leases) {
			_, err := c.KeepAlive(t.Context(), id+1)
			require.NoError(t, err)
		}
		time.Sleep(2 * firstTTL)
		left, _ := c.keeper.dropLate(time.Now())
		require.Equal(t, leases-1, left)

		streams := f.count(methodLeaseKeepAlive)
		out, err := c.KeepAlive(t.Context(), refused)
		require.NoError(t, err)
		require.Zero(t, drained(out))
		time.Sleep(time.Second)
		require.Equal(t, streams+2, f.count(methodLeaseKeepAlive), "one probe and the next shared stream")
	})
}

func TestKeepAlive_AProbeExtendsTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error { return serveKeepAlive(c, func(int64) int64 { return 30 }) })
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		var k keeper
		k.mu.kept = map[LeaseID]*kept{1: {}}
		asked := time.Now()
		require.True(t, k.probe(t.Context(), c, 1))
		require.Equal(t, asked.Add(30*time.Second), k.mu.kept[1].deadline)
	})
}

// The holder of a lock must learn of its end, although the log cannot be written.
func TestKeepAlive_EndsALeaseWhileTheLogBlocks(t *testing.T) {
	for _, code := range []codes.Code{codes.PermissionDenied, codes.Unavailable} {
		synctest.Test(t, func(t *testing.T) {
			f := startNear(t, func(*received) error {
				return answer(code, "etcdserver: permission denied")
			})
			drain := make(chan struct{})
			defer close(drain)
			level := map[codes.Code]zapcore.Level{codes.PermissionDenied: zap.WarnLevel, codes.Unavailable: zap.DebugLevel}[code]
			core, _ := observer.New(level)
			blocks := zap.New(core, zap.Hooks(func(zapcore.Entry) error { <-drain; return nil }))
			out, err := connectTo(t, Config{Endpoints: []string{f.address}, Logger: blocks}).KeepAlive(t.Context(), 1)
			require.NoError(t, err)
			select {
			case _, open := <-out:
				require.False(t, open)
			case <-time.After(2 * firstTTL):
				t.Fatal("the channel is still open")
			}
		})
	}
}
