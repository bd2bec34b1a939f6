package server

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	ids "etcd.alt/internal/member"
	"etcd.alt/internal/srv/srvtest"
	"etcd.alt/test/member"
)

// undiscovered returns the settings of members that do not know each other yet.
func undiscovered(t *testing.T, n int) []*Config {
	t.Helper()
	all := clusterOf(t, n)
	for _, c := range all {
		c.InitialCluster = ""
		c.ListenPeerURLs = mustURLs("http://" + member.FreeAddress(t))
		c.InitialAdvertisePeerURLs = c.ListenPeerURLs
	}
	return all
}

// requireOneCluster starts members, and checks that they have formed one cluster and have
// their own names in it.
func requireOneCluster(t *testing.T, configs []*Config, env environment) {
	t.Helper()
	members := startAllWith(t, configs, environments(len(configs), env))
	list, err := call[etcdserverpb.MemberListResponse](t, dial(t, members[0]), "Cluster/MemberList", &etcdserverpb.MemberListRequest{Linearizable: true})
	require.NoError(t, err)
	got, want := map[string]string{}, map[string]string{}
	for _, one := range list.Members {
		got[one.Name] = one.PeerURLs[0]
	}
	for _, c := range configs {
		want[c.Name] = c.InitialAdvertisePeerURLs[0].String()
	}
	require.Equal(t, want, got)
}

// srvRecords returns a resolver with the peer URLs of members, whose hosts are localhost.
func srvRecords(t *testing.T, service string, configs []*Config) *net.Resolver {
	t.Helper()
	var records []net.SRV
	for _, c := range configs {
		port, err := strconv.ParseUint(c.InitialAdvertisePeerURLs[0].Port(), 10, 16)
		require.NoError(t, err)
		records = append(records, net.SRV{Target: "localhost", Port: uint16(port)})
	}
	return srvtest.Resolver(t, map[string][]net.SRV{service: records})
}

func TestDiscovery_ThreeMembersBySRV(t *testing.T) {
	t.Parallel()
	configs := undiscovered(t, 3)
	for _, c := range configs {
		c.InitialAdvertisePeerURLs = mustURLs("http://localhost:" + c.ListenPeerURLs[0].Port())
		c.Discovery.SRV, c.Discovery.SRVName = "example.test", "blue"
	}
	env := defaultEnvironment()
	env.resolver = srvRecords(t, "_etcd-server-blue._tcp.example.test", configs)
	for _, c := range configs {
		require.NoError(t, c.Validate())
	}
	requireOneCluster(t, configs, env)
}

func TestDiscovery_SRVMistakes(t *testing.T) {
	t.Parallel()
	env := defaultEnvironment()
	env.resolver = srvtest.Resolver(t, map[string][]net.SRV{
		"_etcd-server._tcp.example.test":    {{Target: "a.example.test", Port: 2380}, {Target: "b.example.test", Port: 2381}},
		"_etcd-server-ssl._tcp.forged.test": {{Target: "a.example.test", Port: 2380}},
	})
	for _, tc := range []struct{ domain, own, want string }{
		{"none.test", "http://localhost:2380", "--discovery-srv none.test: lookup _etcd-server-ssl._tcp.none.test"},
		{"example.test", "http://127.0.0.1:9", "--initial-advertise-peer-urls http://127.0.0.1:9 is not among the SRV records of --discovery-srv example.test, which have http://a.example.test:2380,http://b.example.test:2381"},
		{"example.test", "http://127.0.0.1:2380,http://127.0.0.1:9", "--initial-advertise-peer-urls must have exactly one URL with --discovery-srv"},
		{"forged.test", "https://127.0.0.1:2380", "the SRV record of https://a.example.test:2380 is refused, since the host is outside the domain; --peer-trusted-ca-file allows such hosts"},
	} {
		c := testConfig(t)
		c.Discovery.SRV = tc.domain
		c.InitialAdvertisePeerURLs = mustURLs(tc.own)
		requireNoStart(t, c, env, tc.want)
	}
}

// requireNoStart checks that a member fails, and leaves no data behind that would let a
// later start skip the discovery.
func requireNoStart(t *testing.T, c *Config, env environment, want string) {
	t.Helper()
	for range 2 {
		m, err := startIn(t.Context(), env, c, zap.NewNop())
		if err == nil {
			m.Close()
		}
		require.ErrorContains(t, err, want)
	}
}

// discoveryService starts an etcd for members that register.
func discoveryService(t *testing.T) (endpoint string, c *client.Client) {
	t.Helper()
	m := start(t, testConfig(t))
	return serviceAt(t, m.ClientAddresses()[0].String())
}

func serviceAt(t *testing.T, endpoint string) (string, *client.Client) {
	t.Helper()
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{endpoint}})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return endpoint, c
}

// allowMembers sets the size of a new cluster.
func allowMembers(t *testing.T, c *client.Client, token, size string) {
	t.Helper()
	_, err := c.Put(t.Context(), "/_etcd/registry/"+token+"/_config/size", size)
	require.NoError(t, err)
}

func (c *Config) discoverAt(endpoint, token string) {
	c.Discovery.Endpoints, c.Discovery.Token = []string{endpoint}, token
}

func TestDiscovery_ThreeMembersByToken(t *testing.T) {
	t.Parallel()
	requireDiscoveryByToken(t, func(t *testing.T) (string, *client.Client) { return discoveryService(t) })
}

func TestDiscovery_ThreeMembersByTokenAtDebiansEtcd(t *testing.T) {
	t.Parallel()
	binary, err := exec.LookPath("etcd")
	if err != nil {
		t.Skip("Debian's etcd is not installed")
	}
	requireDiscoveryByToken(t, func(t *testing.T) (string, *client.Client) {
		m := member.Of(t, binary)
		m.Start()
		return serviceAt(t, m.Address())
	})
}

func requireDiscoveryByToken(t *testing.T, service func(*testing.T) (string, *client.Client)) {
	t.Helper()
	endpoint, c := service(t)
	allowMembers(t, c, "a token", "3")
	configs := undiscovered(t, 4)
	for _, one := range configs {
		one.discoverAt(endpoint, "a token")
		require.NoError(t, one.Validate())
	}
	requireOneCluster(t, configs[:3], defaultEnvironment())
	requireNoStart(t, configs[3], defaultEnvironment(), "the cluster of --discovery-token a token is full: it has 3 members, infra")

	res, err := c.Get(t.Context(), "/_etcd/registry/a token/members/", client.WithPrefix())
	require.NoError(t, err)
	require.Len(t, res.Kvs, 3)
}

func TestDiscovery_TokenMistakes(t *testing.T) {
	t.Parallel()
	endpoint, service := discoveryService(t)
	allowMembers(t, service, "bad", "three")
	allowMembers(t, service, "good", "2")
	allowMembers(t, service, "names", "2")
	for key, value := range map[string]string{
		"names/members/1": "default=http://10.0.0.1:2380",
		// By its key this member has the URL http://localhost:2380, as an unset flag gives it.
		"good/members/" + fmt.Sprintf("%x", ids.ID([]string{"http://localhost:2380"}, "good")): "other=http://localhost:2380",
	} {
		_, err := service.Put(t.Context(), "/_etcd/registry/"+key, value)
		require.NoError(t, err)
	}
	for _, tc := range []struct {
		token, state, want string
	}{
		{"none", stateNew, "--discovery-token none has no size: set it at the discovery service with `etcdctl put /_etcd/registry/none/_config/size SIZE`"},
		{"bad", stateNew, `/_etcd/registry/bad/_config/size has the value "three", and must have the number of members`},
		{"good", stateNew, "--initial-advertise-peer-urls http://localhost:2380: another member has registered with the same URLs, other=http://localhost:2380"},
		{"names", stateNew, "--discovery-token names: two members have --name default"},
		{"good", stateExisting, "--discovery-token is for new clusters"},
	} {
		c := testConfig(t)
		c.InitialClusterState = tc.state
		c.discoverAt(endpoint, tc.token)
		requireNoStart(t, c, defaultEnvironment(), tc.want)
	}
}

// A member waits for the discovery service, and uses TLS and a user there.
func TestDiscovery_ServiceWithTLSAndUsers(t *testing.T) {
	t.Parallel()
	ca := member.NewAuthority(t, "ca")
	certFile, keyFile := ca.Issue("root")
	s := testConfig(t)
	s.ListenClientURLs = []url.URL{{Scheme: "https", Host: member.FreeAddress(t)}}
	s.ClientCertFile, s.ClientKeyFile, s.ClientTrustedCAFile, s.BcryptCost = certFile, keyFile, ca.File(), 4

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	m := start(t, s)
	service, err := client.New(ctx, client.Config{Endpoints: []string{s.ListenClientURLs[0].String()}, TLS: ca.Client(certFile, keyFile)})
	require.NoError(t, err)
	defer service.Close()
	allowMembers(t, service, "t", "1")
	_, err = service.UserAdd(ctx, "root", "secret")
	require.NoError(t, err)
	_, err = service.UserGrantRole(ctx, "root", "root")
	require.NoError(t, err)
	_, err = service.AuthEnable(ctx)
	require.NoError(t, err)
	require.NoError(t, m.Close())

	c := undiscovered(t, 1)[0]
	c.discoverAt(s.ListenClientURLs[0].String(), "t")
	c.Discovery.User, c.Discovery.Password = "root", "secret"
	c.Discovery.CertFile, c.Discovery.KeyFile, c.Discovery.TrustedCAFile = certFile, keyFile, ca.File()
	c.Discovery.DialTimeout = 2 * time.Second
	core, logs := observer.New(zap.WarnLevel)
	started := make(chan error, 1)
	go func() {
		m, err := Start(ctx, c, zap.New(core))
		if err == nil {
			err = m.Close()
		}
		started <- err
	}()
	waits := func() bool { return logs.FilterMessage("discovery service is unavailable, retrying").Len() > 0 }
	require.Eventually(t, waits, time.Minute, 10*time.Millisecond)

	start(t, s)
	require.NoError(t, <-started)

	// A member with data does not look for others.
	c.Discovery.Token, c.Discovery.Endpoints = "none", []string{member.FreeAddress(t)}
	start(t, c)
}

func TestDiscovery_PasswordsAreNotPrinted(t *testing.T) {
	c, _, err := Parse([]string{"--discovery-user=u:pass1", "--discovery-password=pass2"}, nil, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"u:pass1", "pass2"}, []string{c.Discovery.User, c.Discovery.Password})
	require.Equal(t, map[string]string{"discovery-user": "u:(hidden)", "discovery-password": "(hidden)"}, c.changed())
}
