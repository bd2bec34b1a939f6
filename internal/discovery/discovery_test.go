package discovery_test

import (
	"context"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/internal/discovery"
	"etcd.alt/server"
	"etcd.alt/test/member"
)

// late has the first watch begin at a revision that was compacted, as one does after a long loss of the connection.
type late struct {
	grpc.ClientStream
	started chan struct{}
}

func (s *late) SendMsg(m any) error {
	if create := m.(*etcdserverpb.WatchRequest).GetCreateRequest(); create != nil {
		select {
		case <-s.started:
		default:
			create.StartRevision = 1
			close(s.started)
		}
	}
	return s.ClientStream.SendMsg(m)
}

// startService starts a discovery service, and returns its endpoint and a client.
func startService(t *testing.T) (context.Context, client.Config, *client.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	c := server.Default()
	c.DataDir = filepath.Join(t.TempDir(), "data")
	c.ListenClientURLs = []url.URL{{Scheme: "http", Host: member.FreeAddress(t)}}
	c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: member.FreeAddress(t)}}
	c.UnsafeNoFsync = true
	m, err := server.Start(ctx, c, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { m.Close() })
	service := client.Config{Endpoints: []string{m.ClientAddresses()[0].String()}}
	other, err := client.New(ctx, service)
	require.NoError(t, err)
	t.Cleanup(func() { other.Close() })
	return ctx, service, other
}

func TestJoin_OutlastsABusyService(t *testing.T) {
	ctx, service, other := startService(t)
	_, err := other.Put(ctx, "/_etcd/registry/blue/_config/size", "1")
	require.NoError(t, err)
	var calls atomic.Int32
	service.DialOptions = []grpc.DialOption{grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if calls.Add(1) == 2 { // the registration
			return status.Error(errs.Status(errs.TooManyRequests))
		}
		return next(ctx, method, req, res, conn, options...)
	})}
	found, err := discovery.Join(ctx, discovery.Options{Token: "blue", Client: service, RequestTimeout: time.Minute, Logger: zap.NewNop()},
		discovery.Member{ID: 1, Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}})
	require.NoError(t, err)
	require.Equal(t, "a=http://127.0.0.1:1", found)
}

func TestJoin_OutlivesACompaction(t *testing.T) {
	ctx, service, other := startService(t)
	put, err := other.Put(ctx, "/_etcd/registry/blue/_config/size", "2")
	require.NoError(t, err)
	_, err = other.Compact(ctx, put.Header.Revision)
	require.NoError(t, err)

	started := make(chan struct{})
	service.DialOptions = []grpc.DialOption{grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := next(ctx, desc, conn, method, options...)
		return &late{s, started}, err
	})}
	var found string
	done := make(chan error, 1)
	go func() {
		var err error
		found, err = discovery.Join(ctx, discovery.Options{Token: "blue", Client: service, RequestTimeout: time.Minute, Logger: zap.NewNop()},
			discovery.Member{ID: 1, Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}})
		done <- err
	}()
	<-started
	_, err = other.Put(ctx, "/_etcd/registry/blue/members/2", "b=http://127.0.0.1:2")
	require.NoError(t, err)
	require.NoError(t, <-done)
	require.Equal(t, "a=http://127.0.0.1:1,b=http://127.0.0.1:2", found)
}

func TestJoin_EndsIfItsRegistrationIsDeleted(t *testing.T) {
	const members = "/_etcd/registry/blue/members/"
	ctx, service, other := startService(t)
	put, err := other.Put(ctx, "/_etcd/registry/blue/_config/size", "2")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() {
		_, err := discovery.Join(ctx, discovery.Options{Token: "blue", Client: service, RequestTimeout: time.Minute, Logger: zap.NewNop()},
			discovery.Member{ID: 1, Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}})
		done <- err
	}()
	<-other.Watch(ctx, members, client.WithPrefix(), client.WithRev(put.Header.Revision+1))
	_, err = other.Delete(ctx, members, client.WithPrefix())
	require.NoError(t, err)
	require.ErrorContains(t, <-done, "the registration "+members+"1 was deleted")
}
