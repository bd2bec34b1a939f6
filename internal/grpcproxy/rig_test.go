package grpcproxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/server"
	"etcd.alt/test/member"
)

// rig is a member with a proxy before it.
type rig struct {
	t      testing.TB
	ctx    context.Context
	member string // its address
	proxy  string
	p      *Proxy
	conn   *grpc.ClientConn // to the proxy
}

// newRig starts a member and a proxy. change may change the settings of the proxy.
func newRig(t testing.TB, change ...func(*Config)) *rig {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	r := &rig{t: t, ctx: ctx, member: startMember(t)}
	r.p, r.proxy = startProxy(t, r.member, change...)
	r.conn = r.dial(r.proxy)
	return r
}

// startMember runs a member until the end of the test, and returns its address. change may change its settings.
func startMember(t testing.TB, change ...func(*server.Config)) string {
	t.Helper()
	c := server.Default()
	c.DataDir = filepath.Join(t.TempDir(), "data")
	c.ListenClientURLs = []url.URL{{Scheme: "http", Host: member.FreeAddress(t)}}
	c.AdvertiseClientURLs = c.ListenClientURLs
	c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: member.FreeAddress(t)}}
	c.UnsafeNoFsync = true
	c.BcryptCost = 4
	for _, f := range change {
		f(c)
	}
	m, err := server.Start(t.Context(), c, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })
	return m.ClientAddresses()[0].String()
}

func (r *rig) dial(address string, options ...grpc.DialOption) *grpc.ClientConn {
	r.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

func startProxy(t testing.TB, endpoint string, change ...func(*Config)) (*Proxy, string) {
	t.Helper()
	config := Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()}
	for _, f := range change {
		f(&config)
	}
	p, err := New(config)
	require.NoError(t, err)
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- p.Serve(l) }()
	t.Cleanup(func() {
		require.NoError(t, p.Close())
		<-served
	})
	return p, l.Addr().String()
}

// client returns a client of an address: of the proxy, or of the member itself.
func (r *rig) client(at string, change ...func(*client.Config)) *client.Client {
	r.t.Helper()
	config := client.Config{Endpoints: []string{at}}
	for _, f := range change {
		f(&config)
	}
	c, err := client.New(r.ctx, config)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { c.Close() })
	return c
}

func (r *rig) get(address, path string) (int, string) {
	r.t.Helper()
	res, err := http.Get("http://" + address + path)
	require.NoError(r.t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(r.t, err)
	return res.StatusCode, string(body)
}

// atMember returns a metric of the member.
func (r *rig) atMember(metric string) int {
	r.t.Helper()
	_, body := r.get(r.member, "/metrics")
	found := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(metric) + ` (\S+)$`).FindStringSubmatch(body)
	require.NotNil(r.t, found, metric)
	n, err := strconv.ParseFloat(found[1], 64)
	require.NoError(r.t, err)
	return int(n)
}

// watchStream is a stream of watchers at the proxy.
type watchStream struct {
	t testing.TB
	grpc.ClientStream
}

func (r *rig) watch(token string) *watchStream {
	r.t.Helper()
	ctx := r.ctx
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	s, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, watchPath)
	require.NoError(r.t, err)
	return &watchStream{r.t, s}
}

// ask requests a watcher.
func (s *watchStream) ask(c *etcdserverpb.WatchCreateRequest) {
	s.t.Helper()
	require.NoError(s.t, s.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: c}}))
}

// next returns the next response.
func (s *watchStream) next() *etcdserverpb.WatchResponse {
	s.t.Helper()
	res := &etcdserverpb.WatchResponse{}
	require.NoError(s.t, s.RecvMsg(res))
	return res
}

// create requests a watcher, and returns the answer.
func (s *watchStream) create(c *etcdserverpb.WatchCreateRequest) *etcdserverpb.WatchResponse {
	s.t.Helper()
	s.ask(c)
	res := s.next()
	require.True(s.t, res.Created, "%v", res)
	return res
}

// events returns the next n events as text.
func (s *watchStream) events(n int) (all []string) {
	s.t.Helper()
	for len(all) < n {
		res := s.next()
		require.False(s.t, res.Canceled, res.CancelReason)
		for _, e := range res.Events {
			all = append(all, fmt.Sprintf("%s=%s@%d", e.Kv.Key, e.Kv.Value, e.Kv.ModRevision))
		}
	}
	require.Len(s.t, all, n)
	return all
}
