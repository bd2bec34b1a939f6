package srv

import (
	"context"
	"net"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/srv/srvtest"
)

var records = map[string][]net.SRV{
	"_etcd-client-ssl._tcp.both.test":   {{Target: "b.both.test", Port: 2, Priority: 2}, {Target: "a.both.test", Port: 1, Priority: 1}},
	"_etcd-client._tcp.both.test":       {{Target: "c.both.test", Port: 3}},
	"_etcd-client._tcp.plain.test":      {{Target: "a.plain.test", Port: 1}},
	"_etcd-client-x._tcp.both.test":     {{Target: "x.both.test", Port: 9}},
	"_etcd-client-ssl-y._tcp.both.test": {{Target: "y.both.test", Port: 8}},
	"_etcd-client._tcp.off.test":        {{Target: ".", Port: 0}},
	"_etcd-server-ssl._tcp.both.test":   {{Target: "a.both.test", Port: 4}},
	"_etcd-server._tcp.both.test":       {{Target: "b.both.test", Port: 5}},
	"_etcd-server-x._tcp.both.test":     {{Target: "x.both.test", Port: 6}},
}

func texts(us []url.URL) (all []string) {
	for _, u := range us {
		all = append(all, u.String())
	}
	return all
}

func TestClients(t *testing.T) {
	r := srvtest.Resolver(t, records)
	for _, tc := range []struct {
		domain, name string
		insecure     bool
		want         []string
	}{
		{"both.test", "", true, []string{"https://a.both.test:1", "https://b.both.test:2"}},
		{"both.test", "", false, []string{"https://a.both.test:1", "https://b.both.test:2"}},
		{"both.test", "x", true, []string{"http://x.both.test:9"}},
		{"both.test", "y", false, []string{"https://y.both.test:8"}},
		{"plain.test", "", true, []string{"http://a.plain.test:1"}},
		{"plain.test", "", false, nil},
		{"none.test", "", true, nil},
		{"off.test", "", true, nil},
	} {
		got, err := Clients(t.Context(), r, tc.domain, tc.name, tc.insecure)
		require.Equal(t, tc.want, texts(got), tc.domain)
		if tc.want == nil {
			require.ErrorContains(t, err, "_etcd-client-ssl._tcp."+tc.domain)
		} else {
			require.NoError(t, err)
		}
	}
}

func TestPeers(t *testing.T) {
	r := srvtest.Resolver(t, records)
	got, err := Peers(t.Context(), r, "both.test", "")
	require.NoError(t, err)
	require.Equal(t, []string{"https://a.both.test:4", "http://b.both.test:5"}, texts(got))

	got, err = Peers(t.Context(), r, "both.test", "x")
	require.NoError(t, err)
	require.Equal(t, []string{"http://x.both.test:6"}, texts(got))

	_, err = Peers(t.Context(), r, "none.test", "")
	require.ErrorContains(t, err, "_etcd-server-ssl._tcp.none.test")
	require.ErrorContains(t, err, "_etcd-server._tcp.none.test")
}

// flaky is a resolver that times out for one service, a number of times.
type flaky struct {
	Resolver
	service  string
	timeouts int
}

func (f *flaky) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	if service == f.service && f.timeouts > 0 {
		f.timeouts--
		return "", nil, &net.DNSError{IsTimeout: true}
	}
	return f.Resolver.LookupSRV(ctx, service, proto, name)
}

// With the records of only one kind, a member would start another cluster than its peers.
func TestPeers_RepeatsAFailedLookup(t *testing.T) {
	r := srvtest.Resolver(t, records)
	for _, service := range []string{"etcd-server-ssl", "etcd-server"} {
		got, err := Peers(t.Context(), &flaky{r, service, 1}, "both.test", "")
		require.NoError(t, err)
		require.Equal(t, []string{"https://a.both.test:4", "http://b.both.test:5"}, texts(got))
	}
}

func TestPeers_WorksIfUnknownNamesAlwaysTimeOut(t *testing.T) {
	r := &flaky{srvtest.Resolver(t, records), "etcd-server-ssl-x", 100}
	got, err := Peers(t.Context(), r, "both.test", "x")
	require.NoError(t, err)
	require.Equal(t, []string{"http://x.both.test:6"}, texts(got))
}
