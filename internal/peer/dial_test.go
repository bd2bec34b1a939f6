package peer

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/member"
)

// All connections are dialed from the given local address.
func TestLocalAddr_IsTheNearEndOfAllConnections(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has all of 127.0.0.0/8")
	}
	from := netip.MustParseAddr("127.0.0.2")
	var mu sync.Mutex
	seen := map[string]string{} // host by path
	s := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		mu.Lock()
		seen[r.URL.Path] = host
		mu.Unlock()
		http.NotFound(w, r)
	}))
	defer s.Close()
	n := start(t, 1, listen(t), func(_ *node, c *Config) { c.LocalAddr = from })
	require.NoError(t, n.Add(2, []string{s.URL}))
	c := NewClient(ClientConfig{LocalAddr: from})
	defer c.Close()
	_, _, err := c.Members(t.Context(), s.URL)
	require.Error(t, err)
	want := map[string]string{"/members": "127.0.0.2", "/raft": "127.0.0.2", "/raft/probing": "127.0.0.2",
		"/raft/stream/message/1": "127.0.0.2", "/raft/stream/msgapp/1": "127.0.0.2"}
	soon(t, func() bool {
		n.Send([]*raftpb.Message{beat(1, 2, 1)})
		mu.Lock()
		defer mu.Unlock()
		return len(seen) == len(want)
	})
	mu.Lock()
	defer mu.Unlock()
	require.Equal(t, want, seen)
}

func TestWithLookupTimeout_EndsOnlyTheWaitForDNS(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*httptrace.ClientTrace)
		ends bool
	}{
		"a lookup that hangs":   {func(*httptrace.ClientTrace) {}, true},
		"a slow handshake":      {func(on *httptrace.ClientTrace) { on.DNSDone(httptrace.DNSDoneInfo{}) }, false},
		"an earlier connection": {func(on *httptrace.ClientTrace) { on.GotConn(httptrace.GotConnInfo{}) }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			on := httptrace.ContextClientTrace(withLookupTimeout(ctx, time.Second, cancel))
			on.DNSStart(httptrace.DNSStartInfo{})
			c.then(on)
			time.Sleep(time.Minute)
			lookup, ok := errors.AsType[*net.DNSError](context.Cause(ctx))
			require.Equal(t, c.ends, ok && lookup.Timeout(), name)
			require.Equal(t, c.ends, ctx.Err() != nil, name)
		})
	}
}
