package server

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/descriptors"
	"etcd.alt/internal/listen"
	"etcd.alt/test/member"
)

// ended reports whether the server closes a connection within a time, without an answer.
func ended(t *testing.T, c net.Conn, within time.Duration) bool {
	t.Helper()
	require.NoError(t, c.SetReadDeadline(time.Now().Add(within)))
	_, err := c.Read(make([]byte, 1))
	var late net.Error
	return err != nil && !(errors.As(err, &late) && late.Timeout())
}

func TestConnections_LeaveDescriptorsForTheMember(t *testing.T) {
	limitDescriptors(t, 400)
	shares, err := descriptors.Current()
	require.NoError(t, err)
	c := testConfig(t)
	c.ListenMetricsURLs = mustURLs("http://" + member.FreeAddress(t))
	m := start(t, c)
	conn := dial(t, m)
	require.NoError(t, put(t, conn, "a", 1))
	for _, kind := range []struct {
		l     net.Listener
		limit int
	}{
		{m.listeners.metrics[0], shares.Metrics},
		{m.listeners.peers[0], shares.Peers},
		{m.listeners.clients[0], shares.Clients - 1}, // and conn
	} {
		var idle []net.Conn
		for range kind.limit {
			c, err := net.Dial("tcp", kind.l.Addr().String())
			require.NoError(t, err)
			idle = append(idle, c)
		}
		require.False(t, ended(t, idle[len(idle)-1], 200*time.Millisecond))
		more, err := net.Dial("tcp", kind.l.Addr().String())
		require.NoError(t, err)
		require.True(t, ended(t, more, time.Minute), "%s takes more than %d connections", kind.l.Addr(), kind.limit)
		more.Close()
		require.NoError(t, put(t, conn, "a", 1))
		for _, c := range idle {
			c.Close()
		}
	}
	require.Eventually(t, func() bool { // there is room again
		c, err := net.Dial("tcp", m.listeners.clients[0].Addr().String())
		require.NoError(t, err)
		defer c.Close()
		return !ended(t, c, 200*time.Millisecond)
	}, time.Minute, 10*time.Millisecond)
}

func TestStart_NeedsDescriptors(t *testing.T) {
	limitDescriptors(t, 150)
	_, err := Start(t.Context(), testConfig(t), zap.NewNop())
	require.ErrorContains(t, err, "ulimit -n")
}

func TestListenClientHTTPURLs_TakeHTTPOffTheOthers(t *testing.T) {
	c := testConfig(t)
	c.ListenClientHTTPURLs = mustURLs("http://" + member.FreeAddress(t))
	m := start(t, c)
	require.NoError(t, put(t, dial(t, m), "a", 1))
	address := func(i int) string { return "http://" + m.ClientAddresses()[i].String() }
	for _, path := range []string{"/health", "/version", "/debug/vars"} {
		_, err := http.Get(address(0) + path)
		require.Error(t, err, path)
		res, err := http.Get(address(1) + path)
		require.NoError(t, err)
		res.Body.Close()
		require.Equal(t, 200, res.StatusCode, path)
	}
	res, err := http.Post(address(1)+"/v3/kv/range", "", strings.NewReader(`{"key":"YQ=="}`))
	require.NoError(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Contains(t, string(b), `"count":"1"`)
}

// A URL in both lists is one listener.
func TestListenClientHTTPURLs_MayShareAURL(t *testing.T) {
	address := freeAddresses(t, 1)[0]
	c := testConfig(t)
	c.ListenClientURLs = mustURLs("http://" + address)
	c.ListenClientHTTPURLs = c.ListenClientURLs
	m := start(t, c)
	require.Len(t, m.ClientAddresses(), 1)
	require.NoError(t, put(t, dial(t, m), "a", 1))
	res, err := http.Get("http://" + address + "/version")
	require.NoError(t, err)
	res.Body.Close()
}

func TestSocketReusePort_LetsOthersListen(t *testing.T) {
	t.Parallel()
	for _, reuse := range []bool{true, false} {
		c := testConfig(t)
		c.ListenMetricsURLs = mustURLs("http://" + member.FreeAddress(t))
		c.SocketReusePort = reuse
		m := start(t, c)
		for _, l := range []net.Listener{m.listeners.clients[0], m.listeners.peers[0], m.listeners.metrics[0]} {
			config := net.ListenConfig{Control: listen.ReusePort}
			other, err := config.Listen(t.Context(), "tcp", l.Addr().String())
			require.Equal(t, reuse, err == nil, "%v", err)
			if err == nil {
				other.Close()
			}
		}
		require.NoError(t, m.Close())
	}
}

func TestRefusedConnections_AreLogged(t *testing.T) {
	c := testConfig(t)
	c.ClientCertFile, c.ClientKeyFile = member.Certificate(t)
	c.PeerCertFile, c.PeerKeyFile = c.ClientCertFile, c.ClientKeyFile
	c.ListenClientURLs, c.ListenPeerURLs, c.ListenMetricsURLs = mustURLs("https://"+member.FreeAddress(t)), mustURLs("https://"+member.FreeAddress(t)), mustURLs("https://"+member.FreeAddress(t))
	core, lines := observer.New(zapcore.WarnLevel)
	m, err := Start(t.Context(), c, zap.New(core))
	require.NoError(t, err)
	defer m.Close()
	for _, kind := range []struct {
		l       net.Listener
		message string
	}{
		{m.listeners.clients[0], "rejected connection on client endpoint"},
		{m.listeners.metrics[0], "rejected connection on client endpoint"},
		{m.listeners.peers[0], "rejected connection on peer endpoint"},
	} {
		lines.TakeAll()
		_, err := tls.Dial("tcp", kind.l.Addr().String(), &tls.Config{ServerName: "a.example", RootCAs: x509.NewCertPool()})
		require.Error(t, err)
		require.Eventually(t, func() bool { return lines.FilterMessage(kind.message).Len() == 1 }, time.Minute, time.Millisecond)
		keys := lines.FilterMessage(kind.message).All()[0].ContextMap()
		require.Equal(t, "a.example", keys["server-name"])
		require.Contains(t, keys["remote-addr"], "127.0.0.1:")
		require.Contains(t, keys["error"], "tls: ")
	}
}

func TestRefusals_AreFewLinesInASecond(t *testing.T) {
	core, lines := observer.New(zapcore.WarnLevel)
	r := newRefusals("refused", zap.New(core))
	now := time.Unix(1, 0)
	r.now = func() time.Time { return now }
	for range 100 {
		r.note(&net.TCPAddr{}, "", io.EOF)
	}
	require.Equal(t, refusedLines, lines.Len())
	now = now.Add(time.Second)
	r.note(&net.TCPAddr{}, "", io.EOF)
	r.note(&net.TCPAddr{}, "", io.EOF)
	all := lines.All()
	require.Equal(t, int64(100-refusedLines), all[refusedLines].ContextMap()["suppressed"])
	require.NotContains(t, all[refusedLines+1].ContextMap(), "suppressed")
}

func TestVariables_HaveTheStateOfRaft(t *testing.T) {
	m := start(t, testConfig(t))
	status, err := call[etcdserverpb.StatusResponse](t, dial(t, m), "Maintenance/Status", &etcdserverpb.StatusRequest{})
	require.NoError(t, err)
	u := url.URL{Scheme: "http", Host: m.ClientAddresses()[0].String(), Path: "/debug/vars"}
	res, err := http.Get(u.String())
	require.NoError(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	var got struct {
		Cmdline  []string
		Memstats struct{ Alloc uint64 }
		Limit    uint64 `json:"file_descriptor_limit"`
		Raft     struct {
			Term      uint64
			RaftState string
		} `json:"raft.status"`
	}
	require.NoError(t, json.NewDecoder(bytes.NewReader(b)).Decode(&got))
	require.NotEmpty(t, got.Cmdline)
	require.NotZero(t, got.Memstats.Alloc)
	require.NotZero(t, got.Limit)
	require.Equal(t, status.RaftTerm, got.Raft.Term)
	require.Equal(t, "StateLeader", got.Raft.RaftState)
}
