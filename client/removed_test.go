package client

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// removeOnlyEndpoint connects a client, replaces its endpoint, and returns it with the health of the removed one.
func removeOnlyEndpoint(t *testing.T, config Config) (*Client, *health) {
	c := connectTo(t, config)
	require.NoError(t, c.Reach(t.Context()))
	h := c.members.health[c.members.all[0]]
	require.NoError(t, c.SetEndpoints(nowhere()))
	return c, h
}

func TestCheckMember_AllowsTimeForAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		distant := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			select {
			case <-time.After(2 * checkTimeout):
			case <-ctx.Done():
			}
			return dialNear(ctx, address)
		})
		c, h := removeOnlyEndpoint(t, Config{Endpoints: []string{startNear(t, well(1)).address}, DialOptions: []grpc.DialOption{distant}})
		require.True(t, c.checkMember(t.Context(), h, true))
	})
}

// The handlers of the member hang, but it still completes TLS handshakes.
func TestCheckMember_TakesNoHandshakeForAnAnswer(t *testing.T) {
	certificate, err := tls.LoadX509KeyPair(member.Certificate(t))
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error { <-c.ctx.Done(); return c.ctx.Err() }, grpc.Creds(credentials.NewServerTLSFromCert(&certificate)))
		c, h := removeOnlyEndpoint(t, Config{Endpoints: []string{f.address}, TLS: &tls.Config{InsecureSkipVerify: true}})
		require.False(t, c.checkMember(t.Context(), h, true))
	})
}

func TestCheckMember_EndsWithClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent, ended atomic.Bool
		dialer := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if silent.Load() {
				<-ctx.Done()
			}
			return dialNear(ctx, address)
		})
		c, h := removeOnlyEndpoint(t, Config{Endpoints: []string{startNear(t, well(1)).address}, DialOptions: []grpc.DialOption{dialer}})
		silent.Store(true)
		go func() { c.checkMember(context.Background(), h, true); ended.Store(true) }()
		synctest.Wait()
		c.Close()
		synctest.Wait()
		require.True(t, ended.Load())
	})
}

// Each stream has delivered its first message, and waits for the second.
func TestClose_EndsAStreamAtARemovedEndpoint(t *testing.T) {
	for name, read := range map[string]func(context.Context, *Client) error{
		"GetStream": func(ctx context.Context, c *Client) (last error) {
			for _, err := range c.GetStream(ctx, "k") {
				last = err
			}
			return last
		},
		"Snapshot": func(ctx context.Context, c *Client) error {
			s, err := c.Snapshot(ctx)
			if err != nil {
				return err
			}
			defer s.Close()
			_, err = io.ReadAll(s)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			for range 50 { // gRPC has two errors for this, and the scheduler chooses
				synctest.Test(t, func(t *testing.T) {
					a := startNear(t, func(c *received) error {
						_ = c.stream.SendMsg(&etcdserverpb.SnapshotResponse{}) // empty, so valid for both methods
						<-c.ctx.Done()
						return c.ctx.Err()
					})
					c := connectTo(t, Config{Endpoints: []string{a.address}})
					done := make(chan error, 1)
					go func() { done <- read(t.Context(), c) }()
					synctest.Wait()
					require.NoError(t, c.SetEndpoints(nowhere()))
					synctest.Wait()
					c.Close()
					require.ErrorIs(t, <-done, ErrClosed)
				})
			}
		})
	}
}
