package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/test/member"
)

// inBackground starts a member that may not become ready, and stops it at the end of the
// test.
func inBackground(t *testing.T, c *Config) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if m, err := Start(ctx, c, zap.NewNop()); err == nil {
			<-ctx.Done()
			m.Close()
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
}

// probe returns the answer for a path of the metrics port. It must come within five
// seconds.
func probe(t *testing.T, c *Config, path string) (code int, body string) {
	t.Helper()
	took := member.Stopwatch(t)
	client := http.Client{Timeout: time.Minute}
	res, err := client.Get(c.ListenMetricsURLs[0].String() + path)
	require.NoError(t, err, path)
	require.Less(t, took(), 5*time.Second, path)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err, path)
	return res.StatusCode, string(b)
}

// says waits until a path answers with the status code want, and returns the body.
func says(t *testing.T, c *Config, path string, want int) (body string) {
	t.Helper()
	require.Eventually(t, func() bool {
		res, err := http.Get(c.ListenMetricsURLs[0].String() + path)
		if err != nil {
			return false
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		body = string(b)
		return err == nil && res.StatusCode == want
	}, time.Minute, 20*time.Millisecond, path)
	return body
}

// A member without a majority still answers probes. So an operator can distinguish a
// member that waits for the others from one that hangs.
func TestProbes_WithoutAMajority(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 3)
	c := configs[0]
	c.ListenMetricsURLs = mustURLs("http://" + freeAddresses(t, 1)[0])
	inBackground(t, c)

	require.Equal(t, "ok\n", says(t, c, "/livez", http.StatusOK))
	require.Zero(t, value(t, scrape(t, c.ListenMetricsURLs[0].String()), "etcd_server_has_leader"))
	// The member is live before it has applied the entries that add the three members.
	require.Eventually(t, func() bool {
		return len(scrape(t, c.ListenMetricsURLs[0].String())["etcd_network_known_peers"].GetMetric()) == 3
	}, time.Minute, 20*time.Millisecond)
	for path, want := range map[string]string{
		"/health":                   `{"health":"false","reason":"RAFT NO LEADER"}` + "\n",
		"/readyz":                   "[+]data_corruption ok\n[+]non_learner ok\n[+]serializable_read ok\n[-]linearizable_read failed: clients are not served yet\n\n",
		"/readyz/linearizable_read": "[-]linearizable_read failed: clients are not served yet\n\n",
	} {
		code, body := probe(t, c, path)
		require.Equal(t, http.StatusServiceUnavailable, code, path)
		require.Equal(t, want, body, path)
	}
	for _, path := range []string{"/health?serializable=true", "/readyz/serializable_read"} {
		code, body := probe(t, c, path)
		require.Equal(t, http.StatusOK, code, "%s: %s", path, body)
	}

	// The other members start, and the member becomes ready.
	for _, other := range configs[1:] {
		inBackground(t, other)
	}
	for _, path := range []string{"/health", "/readyz"} {
		says(t, c, path, http.StatusOK)
	}
	require.EqualValues(t, 1, value(t, scrape(t, c.ListenMetricsURLs[0].String()), "etcd_server_has_leader"))
}

// Each member without a majority logs the last index and term of its raft log. If other
// members are lost, the operator compares these to choose the member to continue with.
func TestWaitingMember_LogsTheEndOfItsRaftLog(t *testing.T) {
	t.Parallel() // the test mostly waits
	c := clusterOf(t, 3)[0]
	core, lines := observer.New(zap.WarnLevel)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := Start(ctx, c, zap.New(core))
		done <- err
	}()
	waits := func() []observer.LoggedEntry {
		return lines.FilterMessageSnippet("clients are not served yet").All()
	}
	require.Eventually(t, func() bool { return len(waits()) > 0 }, 2*time.Minute, 50*time.Millisecond)
	cancel()
	require.ErrorIs(t, <-done, context.Canceled)
	said := waits()[0].ContextMap()
	require.Equal(t, "0", said["leader"])
	require.EqualValues(t, 1, said["last-term"])
	require.EqualValues(t, 3, said["last-index"], "the log has an entry for each of the three members")
}

// A member answers probes before its data is open. Here it waits for another member that
// accepts its connection and never answers.
func TestProbes_BeforeTheDataIsOpen(t *testing.T) {
	silent, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer silent.Close()
	c := clusterOf(t, 1)[0]
	c.InitialCluster += ",silent=http://" + silent.Addr().String()
	c.InitialClusterState = stateExisting
	c.ListenMetricsURLs = mustURLs("http://" + freeAddresses(t, 1)[0])
	inBackground(t, c)

	require.Equal(t, "[-]serializable_read failed: the data is not open yet\n\n", says(t, c, "/livez", http.StatusServiceUnavailable))
	for path, want := range map[string]string{
		"/health":                   `{"health":"false","reason":"RAFT NO LEADER"}` + "\n",
		"/health?serializable=true": `{"health":"false","reason":"RANGE ERROR:the data is not open yet"}` + "\n",
		"/readyz":                   "[+]data_corruption ok\n[+]non_learner ok\n[-]linearizable_read failed: clients are not served yet\n[-]serializable_read failed: the data is not open yet\n\n",
	} {
		code, body := probe(t, c, path)
		require.Equal(t, http.StatusServiceUnavailable, code, path)
		require.Equal(t, want, body, path)
	}
	require.Contains(t, scrape(t, c.ListenMetricsURLs[0].String()), "etcd_server_health_failures")
}
