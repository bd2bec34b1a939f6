package grpcproxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/internal/descriptors"
	"etcd.alt/internal/srv/srvtest"
	"etcd.alt/server"
	"etcd.alt/test/member"
)

// runCommand runs "etcd grpc-proxy start" until the end of the test, and returns where it listens.
func runCommand(t *testing.T, args ...string) string {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ready := make(chan net.Addr, 1)
	cmd := Command(func(bool) (*zap.Logger, error) { return zap.NewNop(), nil }, func(at net.Addr) { ready <- at })
	cmd.SetArgs(append([]string{"start", "--listen-addr", member.FreeAddress(t)}, args...))
	ended := make(chan error, 1)
	go func() { ended <- cmd.ExecuteContext(ctx) }()
	select {
	case at := <-ready:
		t.Cleanup(func() {
			stop()
			require.NoError(t, <-ended)
		})
		return at.String()
	case err := <-ended:
		stop()
		require.NoError(t, err)
		return ""
	}
}

func TestCommand_ServesOverTLS(t *testing.T) {
	r := newRig(t)
	dir := t.TempDir()
	metrics := member.FreeAddress(t)
	address := runCommand(t, "--endpoints", r.member, "--auto-tls", "--data-dir", dir, "--metrics-addr", "https://"+metrics,
		"--namespace", "a/", "--resolver-prefix", "proxies", "--resolver-ttl", "60", "--advertise-client-url", "10.0.0.1:1", "--endpoints-auto-sync-interval", "10ms")
	_, err := os.Stat(filepath.Join(dir, "fixtures", "proxy", "cert.pem"))
	require.NoError(t, err)
	config := &tls.Config{InsecureSkipVerify: true}
	c := r.client(address, func(c *client.Config) { c.TLS = config })
	_, err = c.Put(r.ctx, "k", "v")
	require.NoError(t, err)
	list, err := c.MemberList(r.ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"10.0.0.1:1"}, list.Members[0].ClientURLs)
	require.Eventually(t, func() bool {
		res, err := c.Get(r.ctx, "proxies/", client.WithPrefix())
		return err == nil && len(res.Kvs) == 1
	}, time.Minute, 10*time.Millisecond, "the proxy registers inside its namespace")
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	res, err := web.Get("https://" + metrics + "/health")
	require.NoError(t, err)
	res.Body.Close()
	require.Equal(t, http.StatusOK, res.StatusCode)
}

func TestCommand_ConnectsToMembersOverTLS(t *testing.T) {
	ca := member.NewAuthority(t, "ca")
	serverCert, serverKey := ca.Issue("member")
	cert, key := ca.Issue("") // without a common name
	r := &rig{t: t, ctx: t.Context(), member: startMember(t, func(c *server.Config) {
		for _, urls := range [][]url.URL{c.ListenClientURLs, c.AdvertiseClientURLs} {
			urls[0].Scheme = "https"
		}
		c.ClientCertFile, c.ClientKeyFile, c.ClientTrustedCAFile, c.ClientCertAuth = serverCert, serverKey, ca.File(), true
	})}
	r.proxy = runCommand(t, "--endpoints", "https://"+r.member, "--cacert", ca.File(), "--cert", cert, "--key", key, "--advertise-client-url", "")
	c := r.client(r.proxy)
	w := c.Watch(r.ctx, "k", client.WithCreatedNotify())
	require.True(t, (<-w).Created)
	for i := range 20 { // over both ways to the member
		_, err := c.Put(r.ctx, "k", fmt.Sprint(i))
		require.NoError(t, err)
	}
	require.Equal(t, "0", string((<-w).Events[0].Kv.Value))
	_, body := r.get(r.proxy, "/metrics")
	require.Contains(t, body, "etcd_server_has_leader 1")
	_, body = r.get(r.proxy, "/version")
	require.Contains(t, body, `"etcdcluster":`)
	_, counts := r.get(r.proxy, "/proxy/metrics")
	require.Contains(t, counts, "etcd_grpc_proxy_watchers_coalescing_total 1")
}

// TestCommand_ItsCertificateStandsForNoClient has members that identify users by their certificates, and a proxy with a
// certificate for the user root.
func TestCommand_ItsCertificateStandsForNoClient(t *testing.T) {
	ca := member.NewAuthority(t, "ca")
	serverCert, serverKey := ca.Issue("member")
	cert, key := ca.Issue("root")
	r := &rig{t: t, ctx: t.Context(), member: startMember(t, func(c *server.Config) {
		for _, urls := range [][]url.URL{c.ListenClientURLs, c.AdvertiseClientURLs} {
			urls[0].Scheme = "https"
		}
		c.ClientCertFile, c.ClientKeyFile, c.ClientTrustedCAFile, c.ClientCertAuth = serverCert, serverKey, ca.File(), true
	})}
	r.proxy = runCommand(t, "--endpoints", "https://"+r.member, "--cacert", ca.File(), "--cert", cert, "--key", key, "--advertise-client-url", "")
	root := r.client("https://"+r.member, func(c *client.Config) { c.TLS = ca.Client(cert, key) })
	_, err := root.UserAdd(r.ctx, "root", "root")
	require.NoError(t, err)
	_, err = root.UserGrantRole(r.ctx, "root", "root")
	require.NoError(t, err)
	lease, err := root.Grant(r.ctx, 60)
	require.NoError(t, err)
	_, err = root.AuthEnable(r.ctx)
	require.NoError(t, err)
	_, err = root.Put(r.ctx, "k", "v", client.WithLease(client.LeaseID(lease.ID)))
	require.NoError(t, err, "the certificate names root")

	c := r.client(r.proxy)
	for _, options := range [][]client.OpOption{nil, {client.WithSerializable()}} {
		_, err = c.Get(r.ctx, "k", options...)
		require.ErrorIs(t, err, errs.UserEmpty)
	}
	_, err = c.Put(r.ctx, "k", strings.Repeat("x", 100_000)) // not over the way of small calls
	require.ErrorIs(t, err, errs.UserEmpty)
	r.conn = r.dial(r.proxy)
	for _, start := range []int64{0, 1} {
		require.True(t, r.watch("").create(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: start}).Canceled)
	}
	_, err = c.KeepAliveOnce(r.ctx, client.LeaseID(lease.ID))
	require.Error(t, err)
	_, err = c.UserList(r.ctx)
	require.ErrorIs(t, err, errs.UserEmpty)

	leasing := r.client("https://"+r.member, func(c *client.Config) { c.TLS, c.DialOptions = ca.Client(cert, key), namelessCalls() })
	_, err = leasing.Get(r.ctx, "k")
	require.ErrorIs(t, err, errs.UserEmpty)
	_, err = leasing.MemberList(r.ctx)
	require.NoError(t, err, "the client of the leasing cache can synchronize its endpoints")

	in := r.client(r.proxy, func(c *client.Config) { c.Username, c.Password = "root", "root" })
	_, err = in.Get(r.ctx, "k")
	require.NoError(t, err)
	_, health := r.get(r.proxy, "/health")
	require.Contains(t, health, `"health":"true"`)
}

func TestSettings_RefusesWhatCannotWorkTogether(t *testing.T) {
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"--resolver-prefix", "p"}, "--resolver-prefix needs a positive --resolver-ttl, got 0"},
		{[]string{"--resolver-ttl", "5"}, "--resolver-ttl needs --resolver-prefix"},
		{[]string{"--resolver-prefix", "p", "--resolver-ttl", "5", "--advertise-client-url", ""}, "--resolver-prefix needs --advertise-client-url"},
		{[]string{"--max-send-bytes", "0"}, "--max-send-bytes must be positive, got 0"},
		{[]string{"--tls-min-version", "TLS1.3", "--tls-max-version", "TLS1.2"}, "--tls-min-version (TLS1.3) is above --tls-max-version (TLS1.2)"},
		{[]string{"--metrics-addr", "127.0.0.1:1"}, "--metrics-addr=127.0.0.1:1: expected http://host:port or https://host:port"},
		{[]string{"--trusted-ca-file", "ca.pem"}, "--trusted-ca-file and --client-crl-file need --cert-file and --key-file"},
		{[]string{"--endpoints", "http://a:1,https://b:2"}, `client: endpoints "http://a:1" and "https://b:2": one speaks TLS, the other does not`},
	} {
		cmd := Command(func(bool) (*zap.Logger, error) { return zap.NewNop(), nil }, func(net.Addr) {})
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(append([]string{"start", "--listen-addr", member.FreeAddress(t)}, tc.args...))
		require.EqualError(t, cmd.ExecuteContext(t.Context()), tc.want)
	}
}

func TestSettings_FindsMembersByDNS(t *testing.T) {
	s := &settings{discoverySRV: "example.test", resolver: srvtest.Resolver(t, map[string][]net.SRV{
		"_etcd-client-ssl._tcp.example.test": {{Target: "a.example.test", Port: 1}, {Target: "b.example.test", Port: 2}},
	})}
	all, err := s.members(t.Context())
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"https://a.example.test:1", "https://b.example.test:2"}, all)
}

func TestSettings_HostsOutsideTheDomainNeedACA(t *testing.T) {
	s := &settings{discoverySRV: "example.test", resolver: srvtest.Resolver(t, map[string][]net.SRV{
		"_etcd-client-ssl._tcp.example.test": {{Target: "a.other-example.test", Port: 1}},
	})}
	_, err := s.members(t.Context())
	require.ErrorContains(t, err, "outside the domain; --cacert")
	s.cacert = "ca.pem"
	_, err = s.members(t.Context())
	require.NoError(t, err)
}

func TestCommand_LimitsConnectionsForMetrics(t *testing.T) {
	address := member.FreeAddress(t)
	runCommand(t, "--endpoints", startMember(t), "--metrics-addr", "http://"+address)
	shares, err := descriptors.Current()
	require.NoError(t, err)
	for i := range shares.Metrics + 1 {
		c, err := net.Dial("tcp", address)
		require.NoError(t, err)
		defer c.Close()
		if _, err = io.WriteString(c, "GET /none HTTP/1.1\r\nHost: proxy\r\n\r\n"); err == nil {
			_, err = c.Read(make([]byte, 1))
		}
		require.Equal(t, i < shares.Metrics, err == nil, "connection %d: %v", i, err)
	}
}
