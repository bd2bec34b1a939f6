package server

import (
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

func TestDefaultHost_IsAdvertisedForAWildcardListener(t *testing.T) {
	const wildcard, unchanged = "--listen-peer-urls=http://0.0.0.0:2390 ", "http://localhost:2380"
	advertised := func(args string, found bool) string {
		c, _, err := Parse(strings.Fields(args), nil, io.Discard)
		require.NoError(t, err)
		c.advertiseDefaultHost(func() (netip.Addr, bool) { return netip.MustParseAddr("10.9.0.1"), found })
		return (*urls)(&c.InitialAdvertisePeerURLs).String()
	}
	for args, want := range map[string]string{
		wildcard + "--name=a": "http://10.9.0.1:2390",
		wildcard + "--initial-cluster=default=http://10.9.0.1:2390":      "http://10.9.0.1:2390",
		wildcard + "--name=a --initial-cluster=a=http://localhost:2380":  unchanged,
		wildcard + "--name=a --initial-cluster=a=http://127.0.0.1:2380":  unchanged,
		wildcard + "--name=a --initial-advertise-peer-urls=" + unchanged: unchanged,
		wildcard:   unchanged,
		"--name=a": unchanged,
		"--name=a --listen-peer-urls=http://10.9.0.1:2390": unchanged,
		"--name=a --listen-peer-urls=http://[::]:2390":     unchanged,
	} {
		require.Equal(t, want, advertised(args, true), args)
		require.Equal(t, unchanged, advertised(args, false), args)
	}
}

func TestDefaultHost_YieldsToTheMembership(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1)[0]
	published := c.ListenPeerURLs
	// The store has the guessed URL, and only the log has the published one.
	c.InitialAdvertisePeerURLs, c.InitialCluster = mustURLs("http://127.0.0.9:2380"), ""
	killed := start(t, c)
	killAfter(t, killed, updateEntry(t, killed, urlStrings(published)))

	c, _, err := Parse([]string{"--name", c.Name, "--data-dir", c.DataDir, "--listen-peer-urls=http://0.0.0.0:2380"}, nil, io.Discard)
	require.NoError(t, err)
	c.ListenClientURLs, c.SetMemberLocalAddr = mustURLs("http://"+member.FreeAddress(t)), true
	c.advertiseDefaultHost(func() (netip.Addr, bool) { return netip.MustParseAddr("127.0.0.9"), true })
	c.ListenPeerURLs = published // the test listens on the loopback only
	m := start(t, c)

	t.Run("URLs", func(t *testing.T) { require.Equal(t, urlStrings(published), m.ownPeerURLs()) })
	t.Run("local address", func(t *testing.T) {
		from := make(chan string, 1)
		other := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			from <- r.RemoteAddr
			io.WriteString(w, `{"etcdserver":"3.6.0"}`)
		}))
		defer other.Close()
		_, err := m.peers.client.ServerVersion(t.Context(), other.URL)
		require.NoError(t, err)
		require.NotContains(t, <-from, "127.0.0.9:")
	})
}

func TestDefaultInterface_HasTheLowestMetric(t *testing.T) {
	const others = `Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
eth0	0000090A	00000000	0001	0	0	0	00FFFFFF	0	0	0
tun0	00000000	0100080A	0003	0	0	0	00000080	0	0	0
`
	require.Empty(t, defaultInterface(others))
	require.Equal(t, "eth0", defaultInterface(others+`wlan0	00000000	0101090A	0003	0	0	600	00000000	0	0	0
eth0	00000000	0100090A	0003	0	0	100	00000000	0	0	0
eth1	00000000	0102090A	0003	0	0	200	00000000	0	0	0
`))
}
